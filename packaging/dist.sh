#!/usr/bin/env bash
# Builds all packages: dist.sh PROGRAM FOLDER. It installs the tools that it needs, and says so.
# tanist-measure must be in the folder of PROGRAM.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
program="${1:?usage: dist.sh PROGRAM FOLDER}"
dist="${2:?usage: dist.sh PROGRAM FOLDER}"
version="$("$program" --version | cut -d' ' -f2)"
name="tanist-$version-$(uname -m)-linux"

say() { printf 'dist: %s\n' "$*"; }

# Debian requires a name and an address. Build machines often have neither, so the last commit's author is the last resort.
find_maintainer() {
  local person="${DEBFULLNAME:-$(git config user.name)}" address="${DEBEMAIL:-$(git config user.email)}"
  if [[ "$address" == *"<"* ]]; then
    echo "$address" # Debian's tools also accept DEBEMAIL="NAME <ADDRESS>".
  elif [[ -n "$person" && -n "$address" ]]; then
    echo "$person <$address>"
  else
    git log -1 --format='%aN <%aE>'
  fi
}
if ! maintainer="$(find_maintainer 2>/dev/null)"; then
  say "the Debian package needs a maintainer: set DEBFULLNAME and DEBEMAIL to your name and address" >&2
  exit 1
fi

tool() { # tool COMMAND CRATE
  command -v "$1" >/dev/null || { say "installing $2"; cargo install --quiet --locked "$2"; }
}
tool cargo-deb cargo-deb
tool cargo-cyclonedx cargo-cyclonedx

rm -rf "$dist"
mkdir -p "$dist/$name"/{man,completions}

say "archive"
install -s "$program" "$dist/$name/tanist"
install -s "$program-measure" "$dist/$name/tanist-measure"
"$program" man-pages "$dist/$name/man"
for shell in bash zsh fish; do
  "$program" completions "$shell" >"$dist/$name/completions/tanist.$shell"
done
cp -r LICENSE README.md CHANGELOG.md config/tanist.toml config/monitoring packaging/tanist.service "$dist/$name/"
cp config/reset-clients.sh "$dist/$name/"
tar -C "$dist" --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner -czf "$dist/$name.tar.gz" "$name"

say "list of contents (CycloneDX)"
cargo cyclonedx --quiet --all-features --format json --override-filename tanist-sbom
mv tanist-sbom.json "$dist/$name.cdx.json"
mv crates/measure/tanist-sbom.json "$dist/$name-measure.cdx.json"
# It also writes a list for each other crate of the workspace.
rm -f {crates/*,simulations,tests/*}/tanist-sbom.json

say "Debian package, with the maintainer $maintainer (to change that, set DEBFULLNAME and DEBEMAIL)"
# cargo-deb reads the files from there.
rm -rf target/package && mkdir -p target/package && cp -r "$dist/$name/." target/package/
gzip -9n target/package/man/*.1
cat >target/package/changelog <<END
tanist ($version-1) stable; urgency=medium

  * What is new: /usr/share/doc/tanist/changelog.gz

 -- $maintainer  $(git log -1 --format=%cD 2>/dev/null || date --rfc-email)
END
# If dpkg-shlibdeps finds a library that is not Debian's, such as libgcc_s of a compiler below /opt, it fails, and the package then
# names none of its libraries. So let it find Debian's first.
LD_LIBRARY_PATH="/usr/lib/$(uname -m)-linux-gnu" cargo deb --quiet --locked --no-build --maintainer "$maintainer" --output "$dist/"

say "Helm chart"
chart="$(mktemp -d)"
cp -r packaging/chart "$chart/tanist"
cp -r config/monitoring "$chart/tanist/files"
sed -i "s/VERSION/$version/" "$chart/tanist/Chart.yaml"
tar -C "$chart" --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner -czf "$dist/tanist-chart-$version.tgz" tanist
rm -rf "$chart" "${dist:?}/$name"

if docker info >/dev/null 2>&1; then
  say "container image"
  commit="$("$program" --version | sed -n 's/.*(\([^ ]*\))$/\1/p')"
  docker build --file packaging/Dockerfile ${commit:+--build-arg "TANIST_COMMIT=$commit"} \
    --tag "tanist:$version" --label "org.opencontainers.image.version=$version" .
  docker save --output "$dist/$name-image.tar" "tanist:$version"
else
  say "SKIPPED the container image, because 'docker info' fails: install or start Docker, and run this again"
fi

(cd "$dist" && sha256sum -- * >SHA256SUMS)
ls -l "$dist"
