//! Changes to members: stop with SIGTERM, delete data, change a flag, add a member, restore data.

use std::fs;
use std::path::Path;
use std::time::Duration;

use rustix::process::Signal;
use tokio::time::{Instant, sleep};

use super::{LabCluster, LabMember, free_ports};
use crate::host::child;
use crate::lab::error::LabError;

/// A member gets this time to exit after SIGTERM.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

impl LabCluster {
    /// Stops a member as a service manager does, and waits until it has exited.
    pub async fn shut_down(&mut self, index: usize) {
        // The process may have exited already.
        let _ = self.send(index, Signal::TERM);
        let deadline = Instant::now() + SHUTDOWN_TIMEOUT;
        while self.is_running(index) && Instant::now() < deadline {
            sleep(Duration::from_millis(20)).await;
        }
        self.kill(index);
    }

    pub fn is_running(&self, index: usize) -> bool {
        self.members.get(index).is_some_and(LabMember::is_running)
    }

    /// Replaces the certificate of a member: valid for ten years, or expired.
    pub fn issue_cert(&self, index: usize, is_valid: bool) -> Result<(), LabError> {
        let Some(authority) = &self.authority else {
            return Err(LabError::Host("this lab uses no certificates".into()));
        };
        let Some(member) = self.members.get(index) else { return Ok(()) };
        authority.issue(&member.name, is_valid).map_err(LabError::host("cannot make a certificate"))
    }

    pub fn delete_data(&mut self, index: usize) -> Result<(), LabError> {
        let Some(member) = self.members.get(index) else { return Ok(()) };
        match fs::remove_dir_all(self.directory.path().join(&member.name)) {
            Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
                Err(LabError::host("cannot remove a member's data")(e))
            }
            _ => Ok(()),
        }
    }

    /// The new value is used from the next start on, such as `("--quota-backend-bytes", "67108864")`.
    pub fn set_flag(&mut self, index: usize, flag: &str, value: &str) {
        if let Some(member) = self.members.get_mut(index) {
            member.set_flag(flag, value);
        }
    }

    pub fn remove_flag(&mut self, index: usize, flag: &str) {
        if let Some(member) = self.members.get_mut(index) {
            member.remove_flag(flag);
        }
    }

    /// Reserves ports for one more member and returns its index. The member is not started.
    pub fn add_member_slot(&mut self) -> Result<usize, LabError> {
        let ports = free_ports(2).map_err(LabError::host("cannot find free ports"))?;
        let [client, peer] = [0, 1].map(|i| format!("http://127.0.0.1:{}", ports[i]));
        self.members.push(LabMember::new(self.directory.path(), self.members.len(), &client, &peer)?);
        Ok(self.members.len() - 1)
    }

    pub(in crate::lab) fn set_peer_url(&mut self, index: usize, url: &str) {
        if let Some(member) = self.members.get_mut(index) {
            url.clone_into(&mut member.peer_url);
            member.set_flag("--listen-peer-urls", url);
            member.set_flag("--initial-advertise-peer-urls", url);
        }
    }

    /// Starts a member that was added to the member list.
    pub fn join(&mut self, index: usize, initial_cluster: &str) -> Result<(), LabError> {
        self.set_flag(index, "--initial-cluster", initial_cluster);
        self.set_flag(index, "--initial-cluster-state", "existing");
        self.restart(index)
    }

    /// Restores the data of a stopped member with `etcdutl snapshot restore` (before 3.5, `etcdctl snapshot
    /// restore`).
    pub async fn restore(&self, index: usize, snapshot: &Path) -> Result<(), LabError> {
        let Some(member) = self.members.get(index) else { return Ok(()) };
        let tool = self.binaries.etcdutl.as_ref().unwrap_or(&self.binaries.etcdctl);
        let mut command = self.command(tool)?;
        command.args(["snapshot", "restore"]).arg(snapshot).args(member.restore_flags());
        child::run(command).await.map(drop).map_err(LabError::Restore)
    }

    pub fn log_end(&self, index: usize) -> String {
        self.members.get(index).map(LabMember::log_end).unwrap_or_default()
    }
}
