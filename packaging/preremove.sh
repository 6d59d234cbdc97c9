#!/bin/sh
# Stops the timers, because their program will be removed. A running job continues, because its program is in memory.
# An upgrade runs this script too, and must keep the timers. For a removal, dpkg passes "remove" and rpm passes 0.
case $1 in remove | 0) ;; *) exit 0 ;; esac
if [ -z "${DPKG_ROOT:-}" ] && command -v systemctl >/dev/null; then
  set -- etcdtop-defrag.timer etcdtop-snapshot.timer etcdtop-diagnose.timer etcdtop-drill.timer
  if [ -d /run/systemd/system ]; then systemctl stop "$@" || true; fi
  systemctl --no-reload disable "$@" >/dev/null 2>&1 || true
fi
