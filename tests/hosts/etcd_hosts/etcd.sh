#!/bin/bash
# Starts etcd as the unit of Debian does: as the user etcd, with its settings in the environment.
set -euo pipefail

set -a
. /etc/default/etcd
exec ${WRAPPER:-} setpriv --reuid=etcd --regid=etcd --clear-groups etcd ${DAEMON_ARGS:-}
