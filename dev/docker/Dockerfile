# The containers in which dev/docker.sh runs the scripts of a mounted checkout.
FROM mambaorg/micromamba:2-debian12-slim AS micromamba

FROM micromamba AS demo
USER root
RUN apt-get update && apt-get install -y --no-install-recommends bsdextrautils jq \
    && micromamba create --yes --prefix /opt/tools --override-channels -c conda-forge kubernetes-client=1.34 kubernetes-helm
ENV PATH=$PATH:/opt/tools/bin HOME=/tmp
ENTRYPOINT []

FROM rust:1.95-bookworm AS test
COPY --from=micromamba /bin/micromamba /usr/local/bin/
COPY --from=golang:1.26-bookworm /usr/local/go /usr/local/go
COPY --from=node:20-bookworm-slim /usr/local /opt/node
RUN apt-get update && apt-get install -y --no-install-recommends default-jdk-headless maven python3-pip rsync \
    && rustup component add clippy rustfmt \
    && git config --system --add safe.directory '*'
ENV PATH=$PATH:/usr/local/go/bin:/opt/node/bin CARGO_HOME=/root/.cache/cargo
