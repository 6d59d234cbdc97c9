//! The findings that no rule makes, because they are about etcdtop itself and its sources.

use super::finding::{Finding, RuleId};
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::{Means, NextStep};
use crate::model::{Sentence, Severity, UntrustedText};

/// Something that a dashboard tells about itself. Each is shown as a note.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    Settings(String),
    DamagedRecording(String),
    FailedRecording(String),
    Prometheus(String),
    /// Each of the `commands` follows its purpose.
    PrometheusOfLab {
        url: String,
        replay: String,
        commands: Vec<(&'static str, String)>,
    },
}

impl Notice {
    /// Returns its line, unless it is about Prometheus. A recording has nothing from there.
    pub fn recorded_line(&self) -> Option<&str> {
        match self {
            Self::Settings(line) | Self::DamagedRecording(line) | Self::FailedRecording(line) => Some(line),
            Self::Prometheus(_) | Self::PrometheusOfLab { .. } => None,
        }
    }

    pub(super) fn finding(&self) -> Finding {
        match self {
            Self::Settings(line) => {
                let meaning =
                    "Other users can read a key or a password, or this user cannot read a certificate.";
                note(RuleId::Settings, line, check_settings(), meaning)
            }
            Self::DamagedRecording(line) => {
                let meaning = "etcdtop replays the valid part of the recording. Lost data is shown as a gap.";
                let next = Change::new("replay that one").only_if("if you have another copy of the file");
                note(RuleId::Recording, line, next, meaning)
            }
            Self::FailedRecording(line) => {
                let meaning =
                    "The recording is valid up to that time. The dashboard and a running operation continue.";
                let next = Change::new("free disk space, then start a new recording").measured();
                note(RuleId::Recording, line, next, meaning)
            }
            Self::Prometheus(line) => {
                let meaning = "Prometheus supplies the time before the start of etcdtop. Live values and \
                    operations do not need it.";
                note(RuleId::Prometheus, line, check_settings(), meaning)
            }
            Self::PrometheusOfLab { url, replay, commands } => {
                let meaning = "Break the lab, and then run these commands in another terminal. They also show \
                    what happened before you ran them.";
                let next = harmless!("see the past with {} (e shows more)", replay.as_str());
                let line = format!("Prometheus scrapes this lab at {url}");
                let mut finding = note(RuleId::Prometheus, &line, next, meaning);
                for (purpose, command) in commands {
                    finding.extend_evidence([format!("{purpose}:"), command.clone()]);
                }
                finding
            }
        }
    }
}

fn note(rule: RuleId, line: &str, next: impl Into<NextStep>, meaning: &'static str) -> Finding {
    Finding::new(rule, None, Severity::Note, line, next, meaning)
}

fn check_settings() -> NextStep {
    harmless!("check the settings").by(Means::Etcdtop("config show".into()))
}

pub(super) fn hung_mount(hung: &UntrustedText) -> Finding {
    let meaning =
        "etcdtop skips the files on this mount. They can be files of etcd, snapshots or the journal.";
    let next = Change::new("repair the mount, or unmount it").only_if("if it still does not respond");
    note(RuleId::Settings, &hung.to_string(), next, meaning)
}

pub(super) fn prometheus_labels(line: Sentence) -> Finding {
    let meaning = "etcd has no metric with its cluster id. Only labels identify a cluster and its members.";
    let next = harmless!("use --prometheus-cluster-labels to name the labels of a cluster");
    Finding::new(RuleId::Prometheus, None, Severity::Warning, line, next, meaning)
}
