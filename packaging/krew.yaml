# The manifest for krew, the plugin manager of kubectl. `make dist` writes a copy with the values of the release.
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: etcdtop
spec:
  version: v@VERSION@
  homepage: "@REPOSITORY@"
  shortDescription: Watch, diagnose and repair etcd
  description: |
    A live dashboard for etcd with member health, leader, raft index, db size
    and alarms. Its keys run confirmed compaction, defragmentation and snapshots.
  caveats: |
    This plugin needs the right to forward ports to the pods of etcd. On kubeadm,
    it asks before it creates a short-lived pod that reads etcd's certificates.
    Managed Kubernetes (EKS, GKE, AKS) does not show its etcd.
  platforms:
    - selector:
        matchLabels: { os: linux, arch: amd64 }
      uri: "@REPOSITORY@/releases/download/v@VERSION@/etcdtop-@VERSION@-x86_64-unknown-linux-gnu.tar.gz"
      sha256: "@SHA256_x86_64@"
      files:
        - { from: "*/etcdtop", to: . }
        - { from: "*/LICENSE*", to: . }
      bin: etcdtop
    - selector:
        matchLabels: { os: linux, arch: arm64 }
      uri: "@REPOSITORY@/releases/download/v@VERSION@/etcdtop-@VERSION@-aarch64-unknown-linux-gnu.tar.gz"
      sha256: "@SHA256_aarch64@"
      files:
        - { from: "*/etcdtop", to: . }
        - { from: "*/LICENSE*", to: . }
      bin: etcdtop
