apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint:
  advertiseAddress: {address}
certificateKey: {certificate_key}
# The preflight checks would pull images. CoreDNS and kube-proxy have none here.
skipPhases: [preflight, addon]
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: {version}
controlPlaneEndpoint: {address}:6443
etcd:
  local:
    # A busy machine must not cause an election.
    extraArgs:
      - name: heartbeat-interval
        value: "500"
      - name: election-timeout
        value: "5000"
apiServer:
  extraArgs:
    - name: encryption-provider-config
      value: /etc/kubernetes/encryption/config.yaml
  extraVolumes:
    - name: encryption
      hostPath: /etc/kubernetes/encryption
      mountPath: /etc/kubernetes/encryption
      readOnly: true
controllerManager:
  extraArgs:
    # The default is in /usr, which is read-only.
    - name: flex-volume-plugin-dir
      value: /var/lib/kubelet/volume-plugins
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
volumePluginDir: /var/lib/kubelet/volume-plugins
# The nodes have no systemd and no iptables.
cgroupDriver: cgroupfs
cgroupsPerQOS: false
enforceNodeAllocatable: [none]
makeIPTablesUtilChains: false
# The machine itself can be a container, where root may not raise its limits.
oomScoreAdj: 0
maxOpenFiles: 20000
# A machine with swap or a nearly full disk is no reason to stop pods or to remove images.
failSwapOn: false
imageGCHighThresholdPercent: 100
evictionHard:
  nodefs.available: 0%
  imagefs.available: 0%
