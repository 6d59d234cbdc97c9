# If Pod Security is enforced, pods need this level for the host network and host directories. The variant in ../secret/ needs
# neither of them and has the level `restricted`.
apiVersion: v1
kind: Namespace
metadata:
  name: etcdtop
  labels:
    app.kubernetes.io/name: etcdtop
    pod-security.kubernetes.io/enforce: privileged
