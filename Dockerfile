# An image with one static program, the certificates of public CAs and a user. It has no shell, packages or libraries.
#
#   docker build -t etcdtop:0.1.0 .
#   docker run --rm -it --network host -v /etc/kubernetes/pki/etcd:/pki:ro --user 0:0 etcdtop:0.1.0 \
#     --endpoints https://127.0.0.1:2379 --cacert /pki/ca.crt --cert /pki/healthcheck-client.crt --key /pki/healthcheck-client.key
#
# Only root can read the keys of kubeadm, so this example needs --user. The default user of the image is 65532.

FROM rust:1-slim-bookworm AS build
SHELL ["/bin/bash", "-o", "pipefail", "-c"]
RUN apt-get update \
 && apt-get install -y --no-install-recommends protobuf-compiler libprotobuf-dev ca-certificates \
 && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
# Static with glibc, because all tests of etcdtop run with glibc. The target is the one of the host, so no other
# compiler is needed. Since glibc 2.34, name resolution works in static programs (files and DNS). --target keeps the
# flag away from build scripts and procedural macros, which cannot be static.
RUN target=$(rustc -vV | sed -n 's/^host: //p') \
 && RUSTFLAGS="-C target-feature=+crt-static" cargo build --profile dist --locked --bin etcdtop --target "$target" \
 && install -D -m 0755 "target/$target/dist/etcdtop" /image/usr/bin/etcdtop \
 && ldd /image/usr/bin/etcdtop 2>&1 | grep -q "statically linked"
# kubectl-etcdtop for users who copy it out of the image, a directory for journal and snapshots that the user may write to,
# and /tmp.
RUN ln -s etcdtop /image/usr/bin/kubectl-etcdtop \
 && install -D -m 0644 /etc/ssl/certs/ca-certificates.crt /image/etc/ssl/certs/ca-certificates.crt \
 && printf 'root:x:0:0:root:/:/nonexistent\netcdtop:x:65532:65532:etcdtop:/var/lib/etcdtop:/nonexistent\n' > /image/etc/passwd \
 && printf 'root:x:0:\netcdtop:x:65532:\n' > /image/etc/group \
 && install -d -m 0755 -o 65532 -g 65532 /image/var/lib/etcdtop \
 && install -d -m 1777 /image/tmp

FROM scratch
LABEL org.opencontainers.image.title="etcdtop" \
      org.opencontainers.image.description="The terminal cockpit for etcd: live health, diagnosis and safe operations" \
      org.opencontainers.image.version="0.1.0" \
      org.opencontainers.image.licenses="MIT"
COPY --from=build /image/ /
# Journal and snapshots are in /var/lib/etcdtop, and the config file is /etc/etcdtop/config.toml. LANG enables Unicode output.
ENV XDG_STATE_HOME=/var/lib XDG_DATA_HOME=/var/lib XDG_CONFIG_HOME=/etc LANG=C.UTF-8
# The user is a number, so that Kubernetes can check that the user is not root.
USER 65532:65532
# etcdtop finishes the current step before it exits. Set a long stop timeout (docker stop --time,
# terminationGracePeriodSeconds).
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/bin/etcdtop"]
