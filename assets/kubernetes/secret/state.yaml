# The volume for journal and snapshots. With ReadWriteMany, the jobs can run on different nodes at the same time. With
# ReadWriteOnce, a job on another node waits.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: etcdtop-state
  labels:
    app.kubernetes.io/name: etcdtop
spec:
  accessModes: [ReadWriteMany]
  resources:
    requests:
      storage: 20Gi
