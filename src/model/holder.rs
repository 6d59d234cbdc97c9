//! A process that keeps the etcd of this host from serving.

use std::fmt;

use super::UntrustedText;
use super::messages::Cause;
use super::next_step::NextStep;

/// A process that has a port or a lock that etcd needs.
#[derive(Clone, Debug, PartialEq)]
pub struct Holder {
    pub pid: u32,
    pub name: UntrustedText,
    pub state: ProcessState,
    /// `None` for the lock of the db or of the WAL.
    pub port: Option<u16>,
    /// What etcd has logged about it.
    pub cause: Cause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
pub enum ProcessState {
    #[strum(to_string = "running")]
    Running,
    /// It handles no signal, so a plain `kill` has no effect.
    #[strum(to_string = "suspended")]
    Suspended,
    #[strum(to_string = "waits for I/O")]
    WaitsForIo,
}

impl Holder {
    /// Another program may be important, so the user must look at it first.
    pub(crate) fn advice(&self) -> NextStep {
        let pid = self.pid;
        match (self.state, self.name.raw()) {
            (ProcessState::WaitsForIo, _) => {
                NextStep::shell("look for disk errors", "dmesg").then(format!("stop process {pid}"))
            }
            (ProcessState::Suspended, "etcd") => {
                NextStep::shell("end that old etcd, which keeps its data", format!("kill -9 {pid}"))
            }
            _ => NextStep::shell("see what it is", format!("ps -fp {pid}")).then("stop it"),
        }
    }
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "process {} ({}, {}) ", self.pid, self.name, self.state)?;
        match self.port {
            Some(port) => write!(f, "holds its port {port}"),
            None => f.write_str("has locked its data"),
        }
    }
}
