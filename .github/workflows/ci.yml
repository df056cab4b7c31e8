name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  # A cancelled run for a tag could leave half a release.
  cancel-in-progress: ${{ github.ref_type != 'tag' }}

env:
  # Each run builds the workspace once, so files for later builds only cost time.
  CARGO_INCREMENTAL: "0"

jobs:
  test:
    runs-on: ubuntu-24.04
    # The tests install Debian packages as root. Ubuntu has Chromium only as a snap, and Debian 12 has no Java 25.
    container: rust:1.100-trixie
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - uses: Swatinem/rust-cache@v2
      # The container's Python is too old.
      - uses: astral-sh/setup-uv@v7
        with:
          activate-environment: true
      - run: make lint
      - run: make test
      - run: make scenarios

  # The tests on real Kafka need Linux.
  macos:
    runs-on: macos-14
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - uses: Swatinem/rust-cache@v2
      - run: cargo run --locked -- demo
      - run: cargo test --locked

  check-tag:
    if: startsWith(github.ref, 'refs/tags/')
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v4
      - name: Compare the tag with the version of the crate
        run: |
          version="$(python3 -c 'import tomllib; print(tomllib.load(open("Cargo.toml", "rb"))["workspace"]["package"]["version"])')"
          if [[ "$GITHUB_REF_NAME" != "v$version" ]]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but Cargo.toml has version $version: correct one of them."
            exit 1
          fi
      - name: Check the settings of the registry
        env:
          REGISTRY: ${{ vars.REGISTRY }}
          HAS_LOGIN: ${{ vars.REGISTRY_USER != '' && secrets.REGISTRY_TOKEN != '' }}
        run: |
          if [[ ! "$REGISTRY" =~ ^[a-z0-9-]+[.:][a-z0-9.:-]+(/[a-z0-9._-]+)+$ ]]; then
            echo "::error::The repository variable REGISTRY is missing or invalid: set it to HOST/NAMESPACE, in lower case."
            exit 1
          fi
          if [[ "$HAS_LOGIN" != true ]]; then
            echo "::error::The login for the registry is missing: set the repository variable REGISTRY_USER and the secret REGISTRY_TOKEN."
            exit 1
          fi

  dist:
    if: startsWith(github.ref, 'refs/tags/')
    needs: [test, check-tag]
    runs-on: ubuntu-24.04
    container: rust:1.100-bookworm
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      # The checkout belongs to another user than root, and the package takes its date and its commit from git.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make dist
        env:
          DEBFULLNAME: ${{ vars.DEBFULLNAME }}
          DEBEMAIL: ${{ vars.DEBEMAIL }}
      - uses: actions/upload-artifact@v4
        with:
          name: tanist-${{ github.ref_name }}
          path: target/dist/
          if-no-files-found: error

  # The job "dist" skips the image, because its container has no Docker.
  image:
    if: startsWith(github.ref, 'refs/tags/')
    needs: [test, check-tag]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - name: Build the image
        run: |
          version="${GITHUB_REF_NAME#v}"
          file="tanist-$version-$(uname -m)-linux-image.tar"
          docker build --file packaging/Dockerfile --tag "tanist:$version" --tag tanist:compose \
            --build-arg "TANIST_COMMIT=$(git rev-parse --short=8 HEAD)" --label "org.opencontainers.image.version=$version" .
          docker save --output "$file" "tanist:$version"
          sha256sum "$file" >"$file.sha256"
      - name: Start the compose file, and wait for its page
        working-directory: packaging
        timeout-minutes: 10
        run: |
          docker compose up --detach --no-build
          until curl --silent http://localhost:7403 | grep --quiet /brokers/b3; do sleep 2; done
      - if: failure()
        run: docker compose --file packaging/compose.yaml logs --tail 50
      - uses: actions/upload-artifact@v4
        with:
          name: tanist-${{ github.ref_name }}-image
          path: tanist-*-image.tar*
          if-no-files-found: error

  # Only this job can write. It builds nothing, so the build scripts of dependencies never see its tokens.
  publish:
    if: startsWith(github.ref, 'refs/tags/')
    needs: [test, macos, dist, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    env:
      REGISTRY: ${{ vars.REGISTRY }}
      GH_REPO: ${{ github.repository }}
    steps:
      - name: Refuse to replace a release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          tags="$(gh api --paginate "repos/$GH_REPO/releases" --jq '.[].tag_name')"
          if grep --quiet --line-regexp --fixed-strings "$GITHUB_REF_NAME" <<<"$tags"; then
            echo "::error::The release $GITHUB_REF_NAME exists already: delete it if it is a draft, or choose a new version."
            exit 1
          fi
      - uses: actions/download-artifact@v4
        with:
          pattern: tanist-*
          merge-multiple: true
      - name: Point the chart at the image, and update the checksums
        run: |
          sha256sum --check SHA256SUMS ./*.sha256
          rm SHA256SUMS ./*.sha256

          version="${GITHUB_REF_NAME#v}"
          chart="tanist-chart-$version.tgz"
          tar -C "$RUNNER_TEMP" -xzf "$chart"
          sed -i "s|^  repository: tanist\b|  repository: $REGISTRY/tanist|" "$RUNNER_TEMP/tanist/values.yaml"
          tar -C "$RUNNER_TEMP" --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner -czf "$chart" tanist

          pods="$(helm template tanist "$chart" --kube-version 1.31.0 --set kafka.bootstrapServers=kafka:9092)"
          images="$(sed -n 's/^[ -]*image: //p' <<<"$pods" | tr -d '"' | sort --unique)"
          if [[ "$images" != "$REGISTRY/tanist:$version" ]]; then
            echo "::error::The chart uses '$images' instead of $REGISTRY/tanist:$version: check 'image' in its values.yaml."
            exit 1
          fi
          sha256sum tanist* >SHA256SUMS
      - name: Push the image and the chart
        env:
          REGISTRY_USER: ${{ vars.REGISTRY_USER }}
          REGISTRY_TOKEN: ${{ secrets.REGISTRY_TOKEN }}
        run: |
          version="${GITHUB_REF_NAME#v}"
          docker login "${REGISTRY%%/*}" --username "$REGISTRY_USER" --password-stdin <<<"$REGISTRY_TOKEN"
          helm registry login "${REGISTRY%%/*}" --username "$REGISTRY_USER" --password-stdin <<<"$REGISTRY_TOKEN"

          docker load --input tanist-*-image.tar
          docker tag "tanist:$version" "$REGISTRY/tanist:$version"
          docker push "$REGISTRY/tanist:$version"
          # The chart has the name and the version of the image, so it needs another path.
          helm push "tanist-chart-$version.tgz" "oci://$REGISTRY/charts"
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          version="${GITHUB_REF_NAME#v}"
          prerelease=false
          if [[ "$version" == *-* ]]; then prerelease=true; fi
          gh release create "$GITHUB_REF_NAME" tanist* SHA256SUMS --verify-tag --prerelease="$prerelease" \
            --title "Tanist $version" --notes-file - <<END
          - [Changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md)
          - Image: \`$REGISTRY/tanist:$version\`
          - Helm chart: \`oci://$REGISTRY/charts/tanist\`, version $version
          END
