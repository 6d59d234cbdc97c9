#!/bin/bash
# host.sh ARGUMENT...: runs boot.sh in new namespaces, and removes the files of the host afterwards.
#
# This script stays outside of the namespaces. So it sees none of their mounts, and cannot remove files through them.
set -euo pipefail

root=$(mktemp --directory --tmpdir etcdtop-host.XXXXXX)
trap 'rm -rf --one-file-system "$root"' EXIT
unshare --mount --net --pid --uts --ipc --cgroup --kill-child "$(dirname "$0")/boot.sh" "$root" "$@"
