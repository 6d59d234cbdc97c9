#!/bin/bash
# fragment.sh COUNT SIZE: writes COUNT values of SIZE bytes into etcd, and makes their space reclaimable.
set -euo pipefail
count=$1 size=$2

pki=/etc/kubernetes/pki/etcd
export ETCDCTL_CACERT=$pki/ca.crt ETCDCTL_CERT=$pki/healthcheck-client.crt ETCDCTL_KEY=$pki/healthcheck-client.key
export ETCDCTL_ENDPOINTS=https://127.0.0.1:2379 ETCDCTL_COMMAND_TIMEOUT=60s
# This etcdctl is not in PATH, because a real node has none.
etcdctl=/opt/etcdctl

for _ in $(seq "$count"); do
  head -c "$size" /dev/zero | $etcdctl put /filler >/dev/null
done
revision=$($etcdctl del /filler --write-out fields | sed -n 's/^"Revision" : //p')
$etcdctl compaction --physical "$revision"
