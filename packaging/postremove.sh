#!/bin/sh
# Journal and snapshots in /var/lib/etcdtop are kept, also after a purge, because backups are not configuration.
if [ -z "${DPKG_ROOT:-}" ] && [ -d /run/systemd/system ]; then systemctl daemon-reload >/dev/null || true; fi
