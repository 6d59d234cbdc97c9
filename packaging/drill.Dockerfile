# The image of the CronJob etcdtop-drill: the image of etcdtop, with etcd and etcdutl. IMAGE is the image of a release of
# etcd, with the minor version of your cluster (for 3.4: 3.5). Some images of Kubernetes have no etcdutl.
#
#   docker build -t etcdtop-drill:0.3.0 --build-arg ETCD_IMAGE=IMAGE - < packaging/drill.Dockerfile

ARG ETCD_IMAGE
FROM ${ETCD_IMAGE} AS etcd

FROM etcdtop:0.3.0
COPY --from=etcd /usr/local/bin/etcd /usr/local/bin/etcdutl /usr/local/bin/
# The image has no libraries. This fails if the programs are not static.
RUN ["/usr/local/bin/etcdutl", "version"]
# The pod can write only to this directory.
ENV PATH=/usr/local/bin:/usr/bin TMPDIR=/var/lib/etcdtop
