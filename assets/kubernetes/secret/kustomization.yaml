# This variant needs no root, no host network and no host directories. The certificates are in a Secret, and journal and snapshots
# are in a volume. The pods can run on any node. Set these three things:
#
#   kubectl -n etcdtop create secret generic etcdtop-certificates \
#     --from-file=ca.crt --from-file=client.crt --from-file=client.key
#   the endpoints below: the addresses of the members. Pods must be able to connect to them on port 2379.
#   the class and size of the volume, in state.yaml
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
  - state.yaml
namespace: etcdtop
configMapGenerator:
  - name: etcdtop-endpoints
    literals:
      - ETCDTOP_ENDPOINTS=https://10.0.0.1:2379,https://10.0.0.2:2379,https://10.0.0.3:2379
patches:
  - path: unprivileged.yaml
    target:
      kind: CronJob
  - path: container.yaml
    target:
      kind: CronJob
  - path: namespace.yaml
    target:
      kind: Namespace
