# The image of a node: docker build -f deploy/Dockerfile -t meridian .
# docs/install.md#run-the-container-image describes it. Both base images must be of the same Debian release.
ARG RUST_IMAGE=rust:1.100.1-bookworm
ARG DEBIAN_IMAGE=debian:bookworm-slim

FROM ${RUST_IMAGE} AS build
# Needed only if the sources have no directory .git.
ARG MERIDIAN_COMMIT
# `dist` takes longer, and gives the faster program of a release.
ARG MERIDIAN_PROFILE=release
WORKDIR /src
COPY . .
RUN cargo build --profile "$MERIDIAN_PROFILE" --locked && mv "target/$MERIDIAN_PROFILE/meridian" /meridian \
    && deploy/libraries licenses >/THIRD-PARTY-LICENSES \
    && rm -rf target "${CARGO_HOME:-$HOME/.cargo}/registry"

# For the setup, the endpoint and the operator's commands of compose.yaml.
FROM ${DEBIAN_IMAGE} AS tools
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates haproxy libcap2-bin \
    && rm -r /var/lib/apt/lists/*
COPY --from=build /meridian /usr/bin/meridian
COPY --from=build /THIRD-PARTY-LICENSES /usr/share/doc/meridian/

FROM tools AS files
WORKDIR /image
COPY LICENSE usr/share/doc/meridian/
# `kubectl cp` needs tar. sleep keeps a pod alive whose node cannot start.
# The packages' copyright files refer to the texts in common-licenses.
# The capability is only permitted, so the program also starts in a container without it.
RUN programs="/usr/bin/meridian /bin/tar /bin/sleep" \
    && cp --parents --dereference $programs $(ldd $programs | grep -o '/[^ ]*\.so[^ ]*' | sort -u) \
        /etc/ssl/certs/ca-certificates.crt /etc/os-release /usr/share/doc/meridian/THIRD-PARTY-LICENSES . \
    && for package in ca-certificates coreutils libacl1 libc6 libgcc-s1 libpcre2-8-0 libselinux1 tar; do \
        cp --parents --dereference /usr/share/doc/$package/copyright . || exit; done \
    && cp --parents --recursive /usr/share/common-licenses . \
    && setcap cap_ipc_lock=p usr/bin/meridian \
    && echo 'meridian:x:65532:65532::/var/lib/meridian:/sbin/nologin' >etc/passwd \
    && echo 'meridian:x:65532:' >etc/group \
    && install -d -m 0700 -o 65532 -g 65532 var/lib/meridian var/backups/meridian \
    && install -d -m 1777 tmp

FROM scratch
COPY --from=files /image /
USER 65532:65532
# The bootstrapping node keeps the members of the cluster here, for the loss of its data volume.
ENV CACHE_DIRECTORY=/var/backups/meridian
EXPOSE 8700 8710 8720 8730
HEALTHCHECK --interval=5s --timeout=5s --start-period=1m CMD ["/usr/bin/meridian", "health"]
ENTRYPOINT ["/usr/bin/meridian"]
CMD ["node", "--config", "/etc/meridian/node.toml"]
