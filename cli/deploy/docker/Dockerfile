# A small, shell-less image of the `ifrit` command (agent, CA and tools). Build from the repository
# root:
#
#   docker build -f cli/deploy/docker/Dockerfile -t ifrit .
#
# The image runs as the user `nonroot` (65532) and writes only to /var/lib/ifrit.
ARG RUST=1.90

FROM rust:${RUST}-slim-bookworm AS build
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    cargo build --locked --release --package ifrit --bin ifrit \
    && install -D target/release/ifrit /image/usr/local/bin/ifrit \
    && install -d -m 0700 /image/var/lib/ifrit

FROM gcr.io/distroless/cc-debian12:nonroot
COPY --from=build --chown=root:root /image/usr/local/bin/ifrit /usr/local/bin/ifrit
# New named volumes inherit this owner and mode.
COPY --from=build --chown=65532:65532 /image/var/lib/ifrit /var/lib/ifrit
USER 65532:65532
ENV IFRIT_DIR=/var/lib/ifrit IFRIT_CA_DIR=/var/lib/ifrit NO_COLOR=1
# 8301/udp: members. 8300/tcp: the CA. 8390/tcp: metrics, /healthz and /readyz, if IFRIT_METRICS is
# set.
EXPOSE 8301/udp 8300/tcp 8390/tcp
STOPSIGNAL SIGTERM
# Queries the agent through its control socket. The CA container overrides this check.
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --retries=3 \
    CMD ["/usr/local/bin/ifrit", "members", "--dir", "/var/lib/ifrit"]
ENTRYPOINT ["/usr/local/bin/ifrit"]
CMD ["agent"]
