//! The systemd unit that has to start etcd: its own, the kubelet, or that of a distribution.

use super::layout::{MANIFEST_DIRECTORY, POD_LOG_DIRECTORY};
use super::row::correct_error;
use crate::advice::change::{Change, harmless};
use crate::advice::local_etcd::oom_advice;
use crate::advice::next_step::{NextStep, StepId};
use crate::model::host::local_etcd::{SupervisorReport, UnitState};
use crate::model::installation::{Installation, InstallationKind};
use crate::model::{Part, Sentence, sentence};

pub const SYSTEMCTL: [&str; 3] = ["/usr/local/bin/systemctl", "/usr/bin/systemctl", "/bin/systemctl"];
pub const DEFAULT_UNIT: &str = "etcd";
/// A file in an earlier directory hides one with the same name in a later directory.
pub const UNIT_DIRECTORIES: [&str; 5] = [
    "/etc/systemd/system",
    "/run/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
];

/// `systemctl set-property` writes its drop-in files here. They hide those in [`UNIT_DIRECTORIES`].
pub const CONTROL_DIRECTORIES: [&str; 2] = ["/etc/systemd/system.control", "/run/systemd/system.control"];

/// Returns the places in which etcdtop searches for the member of a host.
pub(crate) fn member_places() -> Vec<String> {
    let files: Vec<_> = InstallationKind::Systemd.layout().settings_files.iter().map(|file| file.1).collect();
    vec![
        format!("units of root in {}", UNIT_DIRECTORIES.join(", ")),
        format!("settings in {}", files.join(", ")),
        format!("{MANIFEST_DIRECTORY}, the files of distributions, containers and processes"),
    ]
}

impl Installation {
    /// Returns the unit as other hosts probably name it. For a template, it is a pattern such as `kv@*`.
    pub(crate) fn shared_unit(&self) -> Option<String> {
        match self.unit.as_ref()?.split_once('@') {
            Some((template, _)) => Some(format!("{template}@*")),
            None => self.unit.clone(),
        }
    }

    pub(super) const fn has_unit_pattern(&self) -> bool {
        let Some(unit) = &self.unit else { return false };
        matches!(unit.as_bytes(), [.., b'*'])
    }

    /// Returns the unit whose journal has the lines of etcd.
    pub fn journal_unit(&self) -> Option<&str> {
        let layout = self.kind.layout();
        if layout.launcher.is_some() { layout.unit } else { self.unit.as_deref() }
    }

    /// Returns the places in which etcdtop searches for the log of a member that is down.
    pub(crate) fn log_places(&self) -> Vec<String> {
        if let Some(container) = &self.container {
            return vec![format!("the container {container}")];
        }
        let layout = self.kind.layout();
        let mut places = Vec::new();
        places.extend(layout.pod_logs.map(|prefix| format!("{POD_LOG_DIRECTORY}/{prefix}*")));
        if layout.static_pod.is_none() {
            places.extend(self.journal_unit().map(|unit| format!("the journal of {unit}.service")));
            places.extend(layout.log_files.iter().map(ToString::to_string));
            places.push("the files of --log-outputs".into());
        }
        places
    }
}

impl InstallationKind {
    /// Returns the name of the unit, and the logs of its children that are not in its journal.
    pub const fn supervisor(self) -> (Option<&'static str>, &'static [&'static str]) {
        let layout = self.layout();
        let files: &[&str] = match self {
            Self::Rke2 => &[
                "/var/lib/rancher/rke2/agent/containerd/containerd.log",
                "/var/lib/rancher/rke2/agent/logs/kubelet.log",
            ],
            _ => &[],
        };
        (if layout.static_pod.is_some() { Some("kubelet") } else { layout.unit }, files)
    }
}

impl SupervisorReport {
    /// Returns whether a start of the unit would do nothing.
    pub const fn is_started(&self) -> bool {
        matches!(self.state, UnitState::Active | UnitState::Activating)
    }

    pub fn describe(&self) -> Sentence {
        let errors = Sentence::join(self.errors.iter().cloned().map(Part::Quote), "; ");
        let label = if errors.is_empty() { "" } else { ". Its last errors: " };
        sentence!("the unit {} is {}{label}{errors}", &self.unit, self.state.to_string())
    }

    pub fn advice(&self) -> NextStep {
        let unit = &self.unit;
        let read_log = match &self.file {
            Some(file) => harmless!("read {file}"),
            None => harmless!("read its log").by_shell(format!("journalctl -u {unit} -n 100 --no-pager")),
        };
        // Its errors are the past, and a unit that runs can have errors that do not stop etcd.
        let restart = Change::new("restart the unit").by_shell(format!("systemctl restart {unit}"));
        let restart = restart.only_if("if etcd still does not run").with_id(StepId::StartUnit);
        match self.errors.first() {
            Some(error) if error.raw().ends_with("9/KILL") => oom_advice().then(restart),
            Some(_) => read_log
                .then(Change::new("correct it").only_if("if the first error still holds"))
                .then_start(restart),
            None if self.is_started() => {
                read_log.only_if("if etcd does not start within 5 min").then(correct_error())
            }
            None => Change::new("start the unit").by_shell(format!("systemctl start {unit}")).measured(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::advice::next_step::Basis::{Conditional, Harmless};

    #[test]
    fn error_of_a_unit_may_be_old_so_its_restart_has_a_condition() {
        for (error, expected) in [
            ("no such file", &[Harmless, Conditional, Conditional][..]),
            ("status=9/KILL", &[Harmless, Conditional, Conditional]),
        ] {
            let errors = vec![error.into()];
            let report =
                SupervisorReport { unit: "kubelet".into(), state: UnitState::Active, errors, file: None };
            let bases: Vec<_> = report.advice().steps().iter().map(|step| step.basis).collect();
            assert_eq!(bases, expected);
        }
    }
}
