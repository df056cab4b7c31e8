# Builds the image of Tanist from source. Run this in the root of the repository:
#   docker build --file packaging/Dockerfile --build-arg TANIST_COMMIT="$(git rev-parse --short=8 HEAD)" --tag tanist .

FROM rust:1.100-bookworm AS build
# The compose file uses "release", which compiles in half the time.
ARG PROFILE=lto
# The commit that `tanist --version` shows. The build cannot ask git, because .git is not copied.
ARG TANIST_COMMIT
WORKDIR /source
COPY . .
RUN cargo build --locked --profile "$PROFILE" \
        --package tanist --package tanist-measure --features tanist-measure/static-openssl \
    && packaging/image-root.sh "target/$PROFILE/tanist" /image \
    && rm -rf target

FROM scratch
LABEL org.opencontainers.image.title=Tanist
COPY --from=build /image/ /
USER 65532:65532
ENV PATH=/usr/bin
# A published port leads to the address of the container, not to its loopback interface.
ENV TANIST_WATCH_BIND=0.0.0.0
EXPOSE 7403
VOLUME /var/lib/tanist
ENTRYPOINT ["/usr/bin/tanist"]
CMD ["watch"]
