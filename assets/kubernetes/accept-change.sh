#!/bin/sh
# Run this after a restore, so that the CronJobs accept the new data. It uses the current context of kubectl.
# It starts the job of etcdtop-diagnose with --accept-change: once on each node that has the state, or once for a shared volume.
set -eu

job() {
  kubectl -n etcdtop create job etcdtop-accept-change --from=cronjob/etcdtop-diagnose --dry-run=client -o "$1"
}

# Without the name of a node, the scheduler chooses one.
start() {
  job json | kubectl patch --local -f - -o json --type=json -p "
    - {op: remove, path: /metadata/name}
    - {op: add, path: /metadata/generateName, value: etcdtop-accept-change-}
    - {op: add, path: /spec/template/spec/nodeName, value: '$1'}
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --accept-change}
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --for=0s}" |
    kubectl -n etcdtop create -f -
}

host_path=$(job 'jsonpath={.spec.template.spec.volumes[?(@.name=="state")].hostPath.path}')
if [ -z "$host_path" ]; then
  start ""
  exit
fi
label=$(job 'jsonpath={..nodeSelectorTerms[0].matchExpressions[0].key}')
nodes=$(kubectl get nodes -l "$label" -o 'jsonpath={.items[*].metadata.name}')
if [ -z "$nodes" ]; then
  echo "no node has the label $label, so nothing was accepted: check the affinity of the CronJobs" >&2
  exit 1
fi
for node in $nodes; do
  start "$node"
done
