#!/bin/sh
# Reloads systemd after new or changed units. Timers are not enabled: the administrator decides that.
if [ -z "${DPKG_ROOT:-}" ] && [ -d /run/systemd/system ]; then systemctl daemon-reload >/dev/null || true; fi
