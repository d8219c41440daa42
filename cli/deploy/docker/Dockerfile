# An image of the `ifrit` command (agent, CA and tools), without a base image or a shell. Build it
# from the repository root:
#
#   cli/deploy/package
#   docker build -t ifrit:0.4.0 target/artefacts/image
#
# The image runs as user 65532 and writes only to /var/lib/ifrit. It contains the build machine's
# trusted certificates and C library, which must be glibc 2.34 or newer. Rebuild the image after
# updating the certificates or the library.
FROM scratch
COPY root /
# New named volumes inherit this directory's owner and mode.
COPY --chown=65532:65532 state /var/lib
USER 65532:65532
ENV PATH=/usr/bin IFRIT_DIR=/var/lib/ifrit IFRIT_CA_DIR=/var/lib/ifrit NO_COLOR=1
# 8301/udp: members. 8300/tcp: the CA. 8390/tcp: metrics, /healthz and /readyz, if IFRIT_METRICS is
# set.
EXPOSE 8301/udp 8300/tcp 8390/tcp
# Queries the agent through its control socket. The CA container overrides this check.
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --retries=3 CMD ["ifrit", "members"]
ENTRYPOINT ["ifrit"]
CMD ["agent"]
