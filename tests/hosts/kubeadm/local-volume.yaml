# The storage for the claim in assets/kubernetes/secret. Unlike a hostPath, a local volume gets the fsGroup of the pod.
apiVersion: v1
kind: PersistentVolume
metadata:
  name: etcdtop-state
spec:
  accessModes: [ReadWriteMany]
  capacity:
    storage: 20Gi
  local:
    path: /var/lib/volume
  nodeAffinity:
    required:
      nodeSelectorTerms:
        - matchExpressions:
            - key: kubernetes.io/hostname
              operator: In
              values: [cp1]
