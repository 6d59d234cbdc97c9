//! Runs commands of etcdtop itself on the lab.

use std::process::Command;

use itertools::Itertools;

use super::parts::LabController;
use crate::host::binaries::cache_directory;
use crate::host::child::{self, ChildError};
use crate::lab::actions::MemberSlot;
use crate::lab::directories::snapshot_directory;
use crate::lab::error::ActionError::Impossible;
use crate::lab::error::{ActionError, ActionResult};
use crate::os::runner::{NO_LIMIT, Output};

impl LabController {
    /// Prepares a command of etcdtop itself, as the user would run it in a second terminal.
    /// It reads neither the configuration nor the journal of the user, which belong to real clusters.
    fn etcdtop(&self) -> ActionResult<Command> {
        let program = self.cluster.launcher().ok_or(Impossible("the path of etcdtop is unknown"))?;
        let mut command = self.cluster.command(program)?;
        let directory = self.cluster.directory();
        command.env("ETCDTOP_CACHE", cache_directory());
        command.env("ETCDTOP_LAB", directory);
        command.env("ETCDTOP_SNAPSHOT_DIR", snapshot_directory(directory));
        command.env("ETCDTOP_ENDPOINTS", self.endpoints.iter().join(","));
        Ok(command)
    }

    /// Runs a command that gives the member with this name new data.
    async fn replace_data(&self, mut command: Command, name: &str) -> ActionResult {
        let directory = self.cluster.directory();
        command.args(["-o", "json", "--name", name, "--confirm", name]);
        command.arg("--data-dir").arg(directory.join(name));
        let etcdutl = self.cluster.binaries().etcdutl.as_ref();
        command.args(etcdutl.map(|path| format!("--etcdutl={}", path.display())));
        match read_report(&child::output(command, NO_LIMIT).await?)?["reason"].as_str() {
            Some(reason) => Err(ActionError::Etcdtop(reason.to_owned())),
            None => Ok(()),
        }
    }

    pub(super) async fn recover_quorum(&self, slot: MemberSlot) -> ActionResult<String> {
        let mut command = self.etcdtop()?;
        let name = self.slots.name(slot);
        command.args(["recover", "quorum"]);
        self.replace_data(command, &name).await?;
        Ok(format!("{name} has the data of a new cluster; it does not run yet"))
    }

    /// Returns the worst finding.
    pub(super) async fn diagnose_files(&self, slot: MemberSlot) -> ActionResult<String> {
        let mut command = self.etcdtop()?;
        let name = self.slots.name(slot);
        let data = self.cluster.directory().join(&name);
        command.args(["diagnose", "-o", "json", "--data-dir"]).arg(&data);
        command.arg("--log").arg(data.with_extension("log"));
        let report = read_report(&child::output(command, NO_LIMIT).await?)?;
        let line = report["findings"][0]["line"].as_str().unwrap_or("no findings");
        Ok(format!("diagnose on {name}: {line}"))
    }

    /// Returns the result and the worst finding.
    pub(super) async fn check_upgrade(&self) -> ActionResult<String> {
        let mut command = self.etcdtop()?;
        command.args(["upgrade-check", "-o", "json"]);
        let output = child::output(command, NO_LIMIT).await?;
        let report = read_report(&output)?;
        let checks = report["checks"].as_array().into_iter().flatten();
        let mut findings = checks.flat_map(|check| check["findings"].as_array().into_iter().flatten());
        let worst = findings.find(|finding| finding["severity"] == report["severity"]);
        Ok(match worst.and_then(|f| f["severity"].as_str().zip(f["line"].as_str())) {
            Some((severity, line)) => format!("upgrade-check, {severity}: {line}"),
            None if output.status.success() => "upgrade-check found no problem".into(),
            None => return Err(Impossible("upgrade-check is incomplete: run it again")),
        })
    }
}

/// Ignores the exit code, which is not 0 for a report with a finding or a reason.
fn read_report(output: &Output) -> Result<serde_json::Value, ChildError> {
    serde_json::from_str(&output.stdout).map_err(|_| ChildError::failed(output))
}
