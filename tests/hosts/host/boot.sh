#!/bin/bash
# boot.sh ROOT NAME ADDRESS SWITCH_PID [SOURCE TARGET]...: process 1 of a host.
#
# The empty directory ROOT becomes its root. Each SOURCE of the machine is mounted read-only at TARGET.
# The script prints its process id on the machine when the host is ready, and exits when its standard input closes.
# The kernel then kills all processes of the host, and removes its mounts and its network interface.
set -euo pipefail
umask 022
root=$1 name=$2 address=$3 switch_pid=$4
shift 4

# Still the /proc of the machine.
read -r machine_pid _ </proc/self/stat

in_switch() { nsenter --net="/proc/$switch_pid/ns/net" "$@"; }
in_switch ip link add "$name" type veth peer name eth0 netns $$
in_switch ip link set "$name" master switch up
ip link set lo up
ip address add "$address/24" dev eth0
ip link set eth0 up
# kubeadm and the kubelet choose the address of the interface with the default route.
ip route add default dev eth0
echo "$name" >/proc/sys/kernel/hostname

mount_read_only() {
  mkdir -p "$(dirname "$root$2")"
  if [ -d "$1" ]; then mkdir -p "$root$2"; else touch "$root$2"; fi
  mount --bind -o ro "$1" "$root$2"
}

chmod 755 "$root"
mount --bind "$root" "$root"
cd "$root"
mkdir -p dev etc local/bin machine proc run sys var/{backups,lib,log}
mkdir -m 700 root
mkdir -m 1777 tmp
ln -s ../run var/run
for directory in /usr /bin /sbin /lib /lib64; do
  if [ -L $directory ]; then
    cp --no-dereference $directory .
  elif [ -d $directory ]; then
    mount_read_only $directory $directory
  fi
done
mount --bind local usr/local
mount --rbind /dev dev
mount -t proc proc proc
mount -t sysfs sysfs sys
mount -t tmpfs -o mode=755 tmpfs run
while [ $# -gt 0 ]; do
  mount_read_only "$1" "$2"
  shift 2
done

# Only what the programs in /usr need. Settings of etcd or etcdtop on the machine must not reach a test.
for file in /etc/{alternatives,ld.so.cache,os-release}; do
  if [ -e "$file" ]; then cp --archive "$file" etc/; fi
done
echo 'root:x:0:0:root:/root:/bin/bash' >etc/passwd
echo 'root:x:0:' >etc/group
printf '127.0.0.1 localhost\n%s %s\n' "$address" "$name" >etc/hosts
echo 'nameserver 127.0.0.1' >etc/resolv.conf
tr -d - </proc/sys/kernel/random/uuid >etc/machine-id

pivot_root . machine
umount --lazy /machine
rmdir /machine

echo "$machine_pid"
# No exec: while bash waits, it also collects the orphans that have exited.
cat >/dev/null
