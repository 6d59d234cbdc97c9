//! Checks the man pages, the kubectl plugin, the systemd units and the manifests with the programs that read them.

mod hosts;
mod man;
mod manifests;
mod plugin;
mod units;
