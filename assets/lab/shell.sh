# Sets up etcdctl, etcdutl and etcdtop for one lab, in bash, zsh and sh.
# The lab sets the variables lab_* above this line.
# shellcheck shell=dash disable=SC1091,SC2154
#
# After the lab has ended, any user can create its directory again. So no program comes from there, and the
# functions check its owner before they read a file.

# An alias can name a real cluster. It would also change the lines below.
\unalias -a

lab_check() {
  if [ -L "$lab_directory" ] || [ ! -O "$lab_directory" ] || [ ! -O "/proc/$lab_pid" ]; then
    echo "This lab has ended. Leave this shell with exit." >&2
    return 1
  fi
  if [ "${ETCDTOP_LAB-}" != "$lab_directory" ]; then
    echo "This shell is not set up for the lab. Press ! in the dashboard of the lab." >&2
    return 1
  fi
}

# Follows the member list. Endpoints that the user has set stay.
lab_update() {
  lab_check || return
  lab_old_endpoints=${lab_endpoints-}
  . "$lab_directory/members" || return
  if [ "${ETCDCTL_ENDPOINTS:-$lab_old_endpoints}" = "$lab_old_endpoints" ]; then
    export ETCDCTL_ENDPOINTS="$lab_endpoints"
  fi
}

lab_run() (
  if [ -z "$1" ]; then
    echo "This version of etcd has no such program." >&2
    exit 127
  fi
  export ETCDCTL_ENDPOINTS
  # etcdctl refuses a flag if its variable is set too.
  for lab_argument in "$@"; do
    case $lab_argument in
      --) break ;;
      --endpoints | --endpoints=*) unset ETCDCTL_ENDPOINTS ;;
      --cacert | --cacert=*) unset ETCDCTL_CACERT ;;
    esac
  done
  exec "$@"
)

etcdctl() { lab_update && lab_run "$lab_etcdctl" "$@"; }
etcdutl() { lab_update && lab_run "$lab_etcdutl" "$@"; }
etcdtop() { lab_update && lab_run "$lab_etcdtop" "$@"; }
coach() { lab_update && command cat "$lab_directory/task"; }
sudo() {
  echo "sudo would drop the settings of the lab. Run the command without it." >&2
  return 1
}

# Hooks and the startup files of scripts could set the variables again.
lab_clear() {
  # shellcheck disable=SC2046 # Each name is one word.
  unset ETCDCTL_ENDPOINTS KUBECONFIG ENV BASH_ENV PROMPT_COMMAND \
    precmd_functions preexec_functions chpwd_functions periodic_functions \
    $(command env | command sed -n 's/^\(ETCD[A-Z]*_[A-Za-z0-9_]*\)=.*/\1/p')
}
# A read-only variable cannot be cleared.
if ! (lab_clear); then
  lab_check
  return 1
fi
lab_clear
unset -f precmd preexec chpwd periodic 2>/dev/null

export ETCDTOP_LAB="$lab_directory" ETCDTOP_SNAPSHOT_DIR="$lab_snapshots" ETCDTOP_CACHE="$lab_cache"
export KUBECONFIG=/dev/null ZDOTDIR=/dev/null
lab_update || return
if [ -n "$lab_cacert" ]; then
  export ETCDCTL_CACERT="$lab_cacert"
fi
# Programs such as watch and xargs do not know the functions.
export PATH="$lab_path:$PATH"
PS1='(lab) $ '
cd "$lab_directory" || return

echo "At the prompt (lab), etcdctl, etcdutl and etcdtop use the cluster of the lab."
echo "Other commands act on this host. Stop and start members with A in the dashboard."
echo "To ask one member: etcdctl --endpoints=\$m1 endpoint status"
