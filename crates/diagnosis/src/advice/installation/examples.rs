//! Commands that the lab shows as examples of work on a real host.

pub const START: &str = "systemctl start";
pub const STOP: &str = "systemctl stop";
pub const RESTART: &str = "systemctl restart";
pub const DELETE_DATA: &str = "rm -rf /var/lib/etcd";
