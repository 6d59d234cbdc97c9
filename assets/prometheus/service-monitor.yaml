# Scrapes the etcd of kubeadm with the Prometheus Operator. First open port 2381: see docs/guides/prometheus.md.
apiVersion: v1
kind: Service
metadata:
  name: etcd-metrics
  namespace: kube-system
  labels:
    app.kubernetes.io/name: etcd-metrics
spec:
  clusterIP: None
  # The pod of etcd disappears when you move its manifest away. The pod of the scheduler has the same address and stays,
  # so that the member has up == 0.
  selector:
    component: kube-scheduler
    tier: control-plane
  ports:
    - name: metrics
      port: 2381
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: etcd
  namespace: kube-system
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: etcd-metrics
  endpoints:
    - port: metrics
      interval: 15s
      relabelings:
        - targetLabel: job
          replacement: etcd
        - sourceLabels: [__meta_kubernetes_pod_node_name]
          targetLabel: pod
          replacement: etcd-$1
