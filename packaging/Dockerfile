# An image with one static program, the certificates of public CAs and a user. It has no shell, packages or libraries.
#
#   make dist
#   docker build -f packaging/Dockerfile -t etcdtop:0.3.0 .
#   docker run --rm -it --network host --user 0:0 \
#     -v /var/lib/etcdtop:/var/lib/etcdtop -v /etc/kubernetes/pki/etcd:/pki:ro etcdtop:0.3.0 \
#     --endpoints https://127.0.0.1:2379 --cacert /pki/ca.crt --cert /pki/healthcheck-client.crt --key /pki/healthcheck-client.key
#
# Only root can read the keys of kubeadm, so this example needs --user. The default user of the image is 65532.

FROM scratch
LABEL org.opencontainers.image.title="etcdtop" \
      org.opencontainers.image.description="The terminal cockpit for etcd: live health, diagnosis and safe operations" \
      org.opencontainers.image.version="0.3.0" \
      org.opencontainers.image.licenses="MIT"
# `make dist` writes this archive. It has the same program as the packages.
ARG TARGETARCH
ADD target/image/${TARGETARCH:-amd64}.tar /
# Journal and snapshots are in /var/lib/etcdtop, and the config file is /etc/etcdtop/config.toml. LANG enables Unicode output.
ENV XDG_STATE_HOME=/var/lib XDG_DATA_HOME=/var/lib XDG_CONFIG_HOME=/etc LANG=C.UTF-8
# A snapshot must outlive its container.
VOLUME /var/lib/etcdtop
# The user is a number, so that Kubernetes can check that the user is not root.
USER 65532:65532
# etcdtop finishes the current step before it exits. Set a long stop timeout (docker stop --time,
# terminationGracePeriodSeconds).
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/bin/etcdtop"]
