# Builds Baton from source into an image without a shell: docker build --tag baton .
# Works for linux/amd64 and linux/arm64. A platform other than the host's is compiled under emulation.
# The file system matches dev/images/baton, which packages a program that is already built.
FROM rust:1.95-slim-bookworm AS build
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates musl-tools \
    && rm -rf /var/lib/apt/lists/* \
    && rustup target add "$(uname -m)-unknown-linux-musl"
WORKDIR /src
COPY . .
RUN programs="$(bash dev/build-static.sh --bin baton)" \
    && install -D -m 755 "$programs/baton" /rootfs/usr/bin/baton \
    && install -D -m 644 /etc/ssl/certs/ca-certificates.crt /rootfs/etc/ssl/certs/ca-certificates.crt \
    && echo 'baton:x:65532:65532::/:/bin/false' >/rootfs/etc/passwd \
    && echo 'baton:x:65532:' >/rootfs/etc/group \
    && install -d -m 1777 /rootfs/tmp

FROM scratch
COPY --from=build /rootfs/ /
USER 65532:65532
ENTRYPOINT ["/usr/bin/baton"]
