# shellcheck shell=bash disable=SC2034
# The index is the number of the host.
addresses=([1]=10.0.143.217 [2]=10.0.161.48 [3]=10.0.209.112)
# The machine and all hosts share this directory. A fault lasts while its file is in faults/.
state=${STAGING_DIR:-/run/etcdtop-staging}

short_name() { echo "ip-${addresses[$1]//./-}"; }
full_name() { echo "$(short_name "$1").eu-central-1.compute.internal"; }

die() {
  echo "$*" >&2
  exit 1
}

# inject_fault NAME HOST...
inject_fault() {
  local fault=$1 host
  shift
  [[ $* =~ ^[123](\ [123])*$ ]] || die "usage: $fault HOST...; a host is 1, 2 or 3"
  for host in "$@"; do
    touch "$state/faults/$fault.$host"
    echo "$fault on $(short_name "$host"). To undo it: repair $fault $host"
  done
}

# write_configmaps NAMESPACE FIELD_MANAGER MIB
write_configmaps() {
  local data number
  data=$(head -c $((384 * 1024)) /dev/urandom | base64 --wrap=0)
  for number in $(seq $(($3 * 2))); do
    printf '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"generateName":"report-%s-","labels":{"app":"%s"}},"data":{"report":"%s"}}\n' \
      "$number" "$2" "$data"
  done | kubectl create --namespace="$1" --field-manager="$2" --validate=false --filename=- >/dev/null
}
