#!/bin/bash
# cgroups.sh COMMAND...: runs the command in new cgroups, and removes them afterwards.
#
# The containers of a node get their cgroups below these. They are children of the cgroups of the caller, so the
# limits of the caller still apply.
set -euo pipefail

if [ ! -d /sys/fs/cgroup/memory ]; then
  echo "the kubeadm nodes need cgroup v1, and this machine has no /sys/fs/cgroup/memory" >&2
  exit 1
fi

cgroups=()
trap 'for cgroup in "${cgroups[@]}"; do find "$cgroup" -depth -type d -delete; done' EXIT
while IFS=: read -r _ controllers path; do
  # The line without controllers is the unified hierarchy, which the nodes do not use.
  [ -n "$controllers" ] || continue
  parent=/sys/fs/cgroup/${controllers#name=}$path
  cgroup=$parent/etcdtop-node-$$
  mkdir "$cgroup"
  cgroups+=("$cgroup")
  # A new cpuset accepts no process until it has CPUs and memory.
  if [ "$controllers" = cpuset ]; then
    cat "$parent/cpuset.cpus" >"$cgroup/cpuset.cpus"
    cat "$parent/cpuset.mems" >"$cgroup/cpuset.mems"
  fi
done </proc/self/cgroup

(
  for cgroup in "${cgroups[@]}"; do echo "$BASHPID" >"$cgroup/cgroup.procs"; done
  exec "$@"
)
