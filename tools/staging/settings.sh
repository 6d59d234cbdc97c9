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

# is_staging_host PID: the machine can have an /opt/staging of its own, so the second mount is checked too.
is_staging_host() { [ -d "/proc/$1/root/opt/staging" ] && grep -qs ' /opt/tests ' "/proc/$1/mounts"; }

# join_cgroup PATH: the Host screen then counts this shell and its children as that service or pod.
join_cgroup() {
  if [ ! -e "$state/has-cgroups" ]; then return; fi
  mkdir -p "/run/pids/$1"
  echo $BASHPID >"/run/pids/$1/cgroup.procs"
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

# call_api PATH [CURL_FLAG]...: kubectl is several times slower with large objects.
call_api() {
  local pki=/etc/kubernetes/pki
  curl --silent --show-error --fail --fail-early --cacert $pki/ca.crt \
    --cert $pki/apiserver-kubelet-client.crt --key $pki/apiserver-kubelet-client.key \
    --header 'Accept: application/vnd.kubernetes.protobuf' "${@:2}" \
    "https://${addresses[1]}:6443/$1" >/dev/null
}

# call_configmaps NAMESPACE QUERY [CURL_FLAG]...
call_configmaps() { call_api "api/v1/namespaces/$1/configmaps?$2" "${@:3}"; }

# write_configmaps NAMESPACE FIELD_MANAGER MIB: each has 512 KiB. curl makes one call for each number of the range.
write_configmaps() {
  printf '{"metadata":{"generateName":"report-","labels":{"app":"%s"}},"data":{"report":"%s"}}' \
    "$2" "$(head -c 384K /dev/urandom | base64 --wrap=0)" |
    call_configmaps "$1" "fieldManager=$2&number=[1-$(($3 * 2))]" --header 'Content-Type: application/json' --data-binary @-
}
