# The operator, its shared libraries if it has any, and the CA certificates of the build machine. No shell.
FROM scratch
COPY root/ /
USER 65532:65532
ENTRYPOINT ["/usr/bin/baton"]
