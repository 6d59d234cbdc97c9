# Writes the findings of the etcd cluster into the log of the pod, every hour. A failed job means a problem: exit code 1
# is a warning, 2 is critical, 3 is unknown.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: etcdtop-diagnose
  labels:
    app.kubernetes.io/name: etcdtop
    app.kubernetes.io/component: diagnose
spec:
  # The schedule is in UTC, and does not depend on the time zone of the controller manager.
  schedule: "20 * * * *"
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  # If a run cannot start within this time, it is skipped.
  startingDeadlineSeconds: 600
  successfulJobsHistoryLimit: 3
  failedJobsHistoryLimit: 3
  jobTemplate:
    metadata:
      labels:
        app.kubernetes.io/name: etcdtop
        app.kubernetes.io/component: diagnose
    spec:
      parallelism: 1
      completions: 1
      # No automatic retry, because a second run would have the same findings.
      backoffLimit: 0
      activeDeadlineSeconds: 300
      # Three days, so that you can read the log of a run on Friday on the next Monday.
      ttlSecondsAfterFinished: 259200
      template:
        metadata:
          labels:
            app.kubernetes.io/name: etcdtop
            app.kubernetes.io/component: diagnose
          annotations:
            # A cluster autoscaler must not stop this pod to remove a node.
            cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
        spec:
          restartPolicy: Never
          terminationGracePeriodSeconds: 10
          # etcdtop does not use the API server, so it needs no token.
          automountServiceAccountToken: false
          enableServiceLinks: false
          # The etcd of kubeadm listens on 127.0.0.1 and on the address of the node.
          hostNetwork: true
          # Use the DNS settings of the node, because the DNS of the cluster fails if etcd fails.
          dnsPolicy: Default
          affinity:
            nodeAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                nodeSelectorTerms:
                  - matchExpressions:
                      # The value of this label is empty with kubeadm, and "true" with RKE2.
                      - key: node-role.kubernetes.io/control-plane
                        operator: Exists
          # kubeadm, RKE2 and k3s use different taints for the control plane.
          tolerations:
            - key: node-role.kubernetes.io/control-plane
              operator: Exists
            - key: node-role.kubernetes.io/etcd
              operator: Exists
            - key: CriticalAddonsOnly
              operator: Exists
          securityContext:
            # Only root can read the keys of kubeadm, and it needs no capability for that. To run without root, put the
            # certificates into a Secret: see secret/.
            runAsUser: 0
            runAsGroup: 0
            # With SELinux, the usual type of a container cannot write to a hostPath. Other nodes ignore this.
            seLinuxOptions:
              type: spc_t
            seccompProfile:
              type: RuntimeDefault
          containers:
            - name: diagnose
              image: etcdtop:0.3.0
              imagePullPolicy: IfNotPresent
              args:
                - diagnose
                - --for=30s
                - --explain
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                privileged: false
                capabilities:
                  drop: [ALL]
              resources:
                requests:
                  cpu: 50m
                  memory: 64Mi
                limits:
                  memory: 256Mi
              # The files have the same path as on the host, where etcdtop searches for them. etcdtop finds the other members with
              # the member of this node. If this one is down, etcdtop uses the members of the last run, from /var/lib/etcdtop.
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
            # Mount only these three files, because the directory also contains the key of the CA.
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
            # Contains the journal. With an emptyDir, an interrupted operation would be forgotten.
            - name: state
              hostPath:
                path: /var/lib/etcdtop
                type: DirectoryOrCreate
