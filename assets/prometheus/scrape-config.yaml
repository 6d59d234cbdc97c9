# Scrapes the etcd of kubeadm. First open port 2381: see docs/guides/prometheus.md.
# Copy the job into your prometheus.yml, with the address and the name of each of your control-plane nodes.
#
# The list is fixed, because discovery needs the API server, which fails together with etcd.
scrape_configs:
  - job_name: etcd
    scrape_interval: 15s
    static_configs:
      - targets: ["10.0.0.1:2381"]
        labels: {pod: etcd-cp1}
      - targets: ["10.0.0.2:2381"]
        labels: {pod: etcd-cp2}
      - targets: ["10.0.0.3:2381"]
        labels: {pod: etcd-cp3}
