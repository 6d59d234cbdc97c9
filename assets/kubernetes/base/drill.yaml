# A weekly restore drill. It saves the snapshot that it restores, because each node keeps its own snapshots, and this
# node may have none. The job etcdtop-snapshot removes it later. snapshot.yaml explains the other settings.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: etcdtop-drill
  labels:
    app.kubernetes.io/name: etcdtop
    app.kubernetes.io/component: drill
spec:
  # Build the image with packaging/drill.Dockerfile, name it in kustomization.yaml, and then remove this line.
  suspend: true
  schedule: "30 4 * * 0"
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 3600
  successfulJobsHistoryLimit: 3
  failedJobsHistoryLimit: 3
  jobTemplate:
    metadata:
      labels:
        app.kubernetes.io/name: etcdtop
        app.kubernetes.io/component: drill
    spec:
      parallelism: 1
      completions: 1
      backoffLimit: 0
      activeDeadlineSeconds: 3900
      ttlSecondsAfterFinished: 259200
      template:
        metadata:
          labels:
            app.kubernetes.io/name: etcdtop
            app.kubernetes.io/component: drill
          annotations:
            cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
        spec:
          restartPolicy: Never
          terminationGracePeriodSeconds: 60
          automountServiceAccountToken: false
          enableServiceLinks: false
          hostNetwork: true
          dnsPolicy: Default
          affinity:
            nodeAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                nodeSelectorTerms:
                  - matchExpressions:
                      - key: node-role.kubernetes.io/control-plane
                        operator: Exists
          tolerations:
            - key: node-role.kubernetes.io/control-plane
              operator: Exists
            - key: node-role.kubernetes.io/etcd
              operator: Exists
            - key: CriticalAddonsOnly
              operator: Exists
          securityContext:
            runAsUser: 0
            runAsGroup: 0
            # With SELinux, the usual type of a container cannot write to a hostPath. Other nodes ignore this.
            seLinuxOptions:
              type: spc_t
            seccompProfile:
              type: RuntimeDefault
          containers:
            - name: drill
              image: etcdtop-drill:0.3.0
              imagePullPolicy: IfNotPresent
              args:
                - snapshot
                - save
                - --verify=drill
                - --timeout=1h
                # The job etcdtop-snapshot has the same series, so both must use the same file.
                - --metrics-file=/var/lib/etcdtop/snapshot.prom
                - --output=json
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                privileged: false
                capabilities:
                  drop: [ALL]
              resources:
                requests:
                  cpu: 50m
                  memory: 256Mi
                limits:
                  # etcd keeps an index of all keys in memory. A large cluster needs more.
                  memory: 2Gi
              volumeMounts:
                - name: ca
                  mountPath: /etc/kubernetes/pki/etcd/ca.crt
                  readOnly: true
                - name: cert
                  mountPath: /etc/kubernetes/pki/etcd/healthcheck-client.crt
                  readOnly: true
                - name: key
                  mountPath: /etc/kubernetes/pki/etcd/healthcheck-client.key
                  readOnly: true
                - name: state
                  mountPath: /var/lib/etcdtop
          volumes:
            - name: ca
              hostPath:
                path: /etc/kubernetes/pki/etcd/ca.crt
                type: File
            - name: cert
              hostPath:
                path: /etc/kubernetes/pki/etcd/healthcheck-client.crt
                type: File
            - name: key
              hostPath:
                path: /etc/kubernetes/pki/etcd/healthcheck-client.key
                type: File
            - name: state
              hostPath:
                path: /var/lib/etcdtop
                type: DirectoryOrCreate
