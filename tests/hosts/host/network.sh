#!/bin/bash
# The switch of a private network. It runs in a new network namespace, which has no route out.
# It prints "ready", and exits when its standard input closes.
set -euo pipefail

ip link add switch type bridge
ip link set switch up
echo ready
exec cat >/dev/null
