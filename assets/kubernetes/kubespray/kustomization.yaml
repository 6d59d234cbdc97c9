# etcdtop on the control plane of kubespray, which runs etcd there: kubectl apply -k assets/kubernetes/kubespray
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
patches:
  - target:
      kind: CronJob
    patch: |-
      # The names of certificate and key contain the name of the node.
      - op: add
        path: /spec/jobTemplate/spec/template/spec/containers/0/env
        value:
          - name: NODE_NAME
            valueFrom:
              fieldRef:
                fieldPath: spec.nodeName
          - name: ETCDTOP_CERT
            value: /etc/ssl/etcd/ssl/admin.pem
          - name: ETCDTOP_KEY
            value: /etc/ssl/etcd/ssl/admin-key.pem
      # The files belong to the user etcd, and other users cannot read them.
      - op: add
        path: /spec/jobTemplate/spec/template/spec/containers/0/securityContext/capabilities/add
        value: [DAC_READ_SEARCH]
      - op: replace
        path: /spec/jobTemplate/spec/template/spec/containers/0/volumeMounts
        value:
          # These three files and no other: the directory holds the key of the authority, too.
          - name: certificates
            mountPath: /etc/ssl/etcd/ssl/ca.pem
            subPath: ca.pem
            readOnly: true
          - name: certificates
            mountPath: /etc/ssl/etcd/ssl/admin.pem
            subPathExpr: admin-$(NODE_NAME).pem
            readOnly: true
          - name: certificates
            mountPath: /etc/ssl/etcd/ssl/admin-key.pem
            subPathExpr: admin-$(NODE_NAME)-key.pem
            readOnly: true
          - name: state
            mountPath: /var/lib/etcdtop
      - op: replace
        path: /spec/jobTemplate/spec/template/spec/volumes
        value:
          - name: certificates
            hostPath:
              path: /etc/ssl/etcd/ssl
              type: Directory
          - name: state
            hostPath:
              path: /var/lib/etcdtop
              type: DirectoryOrCreate
