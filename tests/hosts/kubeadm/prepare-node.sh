#!/bin/bash
# Runs on a new host, and prepares it for kubeadm.
set -euo pipefail
here=$(dirname "$0")

# In the cgroup namespace of the host, these mounts show only the cgroups that cgroups.sh has made.
mount -t tmpfs tmpfs /sys/fs/cgroup
while IFS=: read -r _ controllers _; do
  [ -n "$controllers" ] || continue
  directory=/sys/fs/cgroup/${controllers#name=}
  mkdir "$directory"
  mount -t cgroup -o "${controllers/name=/none,name=}" cgroup "$directory"
done </proc/self/cgroup

# The kubelet would change these settings for the whole machine. It gets files that already have its values.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
  kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  file=$(mktemp --tmpdir=/run)
  echo "${setting#*=}" >"$file"
  mount --bind "$file" "/proc/sys/${setting%=*}"
done

# The kubelet needs shared mounts for volumes. They are shared only inside this host.
mount --make-rshared /

install -D -m 644 "$here/containerd.toml" /etc/containerd/config.toml
install -D -m 644 "$here/pods.conflist" /etc/cni/net.d/10-pods.conflist
install -D -m 600 "$here/encryption.yaml" /etc/kubernetes/encryption/config.yaml
mkdir /root/.kube
ln -s /etc/kubernetes/admin.conf /root/.kube/config
systemctl start containerd
