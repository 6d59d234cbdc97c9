//! The result of one check before an upgrade.

use serde::Serialize;

use crate::advice::next_step::{NextStep, Reader};
use crate::diagnose::FindingKind;
use crate::model::{ConnectionFlags, Severity};

/// Result of one check before an upgrade. All texts are escaped.
#[derive(Debug, Serialize)]
pub struct UpgradeCheck {
    pub name: &'static str,
    pub what: String,
    pub findings: Vec<UpgradeFinding>,
    /// Why the check is incomplete.
    pub not_checked: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct UpgradeFinding {
    pub name: &'static str,
    #[serde(skip)]
    pub(super) kind: FindingKind,
    pub severity: Severity,
    pub line: String,
    pub evidence: Vec<String>,
    /// Its commands already have their connection flags.
    #[serde(serialize_with = "serialize_steps")]
    pub next: NextStep,
}

fn serialize_steps<S: serde::Serializer>(next: &NextStep, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&next.print(Reader::Shell, &ConnectionFlags::default()))
}

impl UpgradeCheck {
    pub fn new(name: &'static str, what: &str) -> Self {
        Self { name, what: what.into(), findings: Vec::new(), not_checked: Vec::new() }
    }

    pub fn add(
        &mut self,
        name: &'static str,
        severity: Severity,
        line: String,
        next: NextStep,
    ) -> &mut UpgradeFinding {
        let kind = FindingKind::Other;
        self.findings.push(UpgradeFinding { name, kind, severity, line, evidence: Vec::new(), next });
        let last = self.findings.len() - 1;
        &mut self.findings[last]
    }

    /// Returns the worst severity, or `None` without a finding. The check can still be incomplete.
    pub fn severity(&self) -> Option<Severity> {
        self.findings.iter().map(|f| f.severity).max()
    }
}
