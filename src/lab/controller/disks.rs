//! A slow disk for one member. strace delays each fsync of the real etcd, which needs no root.

use std::process::Stdio;

use super::clients::wait_until;
use super::parts::LabController;
use crate::lab::actions::{FSYNC_DELAY, MemberSlot};
use crate::lab::error::ActionError::{Impossible, NotRunning};
use crate::lab::error::ActionResult;
use crate::os::runner::KillOnDrop;
use crate::os::{files, programs};

const NO_STRACE: &str = "a slow disk needs strace, which is not in PATH. Install it, and try again";
const NO_PTRACE: &str = "strace cannot trace etcd. Check that this host or container allows ptrace";

impl LabController {
    pub(super) async fn slow_down_disk(&mut self, slot: MemberSlot) -> ActionResult<String> {
        let (index, name) = (self.slots.index(slot), self.slots.name(slot));
        let pid = self.cluster.members()[index].pid().ok_or_else(|| NotRunning(name.clone()))?;
        if !programs::is_in_path("strace") {
            return Err(Impossible(NO_STRACE));
        }
        let mut command = self.cluster.command(&programs::find("strace")?)?;
        command.args(["-f", "-e", "trace=fdatasync,fsync", "-e"]);
        command.arg(format!("inject=fdatasync,fsync:delay_enter={}", FSYNC_DELAY.as_micros()));
        command.arg("-p").arg(pid.to_string());
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let strace = KillOnDrop::spawn(command)?;
        let is_attached = || tracer_of(pid) == strace.id();
        wait_until("strace has attached to etcd", || is_attached() || strace.has_exited()).await?;
        if !is_attached() {
            return Err(Impossible(NO_PTRACE));
        }
        self.fsync_tracers.insert(index, strace);
        Ok(format!("each fsync of {name} has a delay of {} ms", FSYNC_DELAY.as_millis()))
    }

    /// The kernel lets etcd continue when its tracer is killed.
    pub(super) fn repair_disk(&mut self, slot: MemberSlot) -> String {
        let name = self.slots.name(slot);
        match self.fsync_tracers.remove(&self.slots.index(slot)) {
            Some(_) => format!("the disk of {name} has its real speed again"),
            None => format!("there was no fault in the disk of {name}"),
        }
    }

    /// strace exits with the process that it traces.
    pub(super) fn has_slow_disk(&self, index: usize) -> bool {
        self.cluster.is_running(index)
            && self.fsync_tracers.get(&index).is_some_and(|strace| !strace.has_exited())
    }
}

fn tracer_of(pid: u32) -> Option<u32> {
    let status = files::read_to_string(format!("/proc/{pid}/status")).ok()?;
    status.lines().find_map(|line| line.strip_prefix("TracerPid:"))?.trim().parse().ok()
}
