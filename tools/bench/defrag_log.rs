//! Reads the time of a defragmentation as etcd has measured it.

use std::time::Duration;

use color_eyre::Result;
use color_eyre::eyre::{OptionExt, ensure};
use etcdtop::sandbox::Sandbox;
use jiff::{SignedDuration, Timestamp};
use serde::Deserialize;

#[derive(Deserialize)]
pub struct LoggedStall {
    #[serde(rename = "ts")]
    finished_at: Timestamp,
    took: SignedDuration,
}

impl LoggedStall {
    pub fn duration(&self) -> Duration {
        self.took.unsigned_abs()
    }

    pub fn is_during(&self, started_at: Timestamp, duration: Duration) -> bool {
        started_at < self.finished_at && self.finished_at - self.took < started_at + duration
    }
}

/// Returns the last stall of each member. Fails if a member has had none after `since`.
pub fn read_stalls(cluster: &Sandbox, since: Timestamp) -> Result<Vec<LoggedStall>> {
    let mut stalls = Vec::new();
    for member in cluster.members() {
        let log = std::fs::read_to_string(cluster.directory().join(format!("{}.log", member.name)))?;
        let line = log.lines().rfind(|line| line.contains("finished defragmenting directory"));
        let stall: LoggedStall = serde_json::from_str(line.ok_or_eyre("a member was not defragmented")?)?;
        ensure!(stall.finished_at > since, "{} was not defragmented again", member.name);
        stalls.push(stall);
    }
    Ok(stalls)
}
