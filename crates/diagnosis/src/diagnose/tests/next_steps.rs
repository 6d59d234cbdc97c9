//! Checks the next steps of each finding that a test of the rules causes.

use std::sync::Arc;

use strum::IntoEnumIterator;

use crate::advice::guide::ROLLING_RESTART;
use crate::advice::installation::word_check::assert_fit;
use crate::advice::next_step::{Instruction, Reader};
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::history::ClusterHistory;
use crate::diagnose::rules::all_rules;
use crate::diagnose::{Diagnoser, Finding, Input, Purpose, Sources};
use crate::model::host::local_etcd::RunState;
use crate::model::installation::InstallationKind;
use crate::model::{ClusterEvidence, ConnectionFlags};

/// Returns the findings. Each rule that has one runs again for each kind of installation.
pub(super) fn findings_after(
    evidence: &ClusterEvidence,
    history: &ClusterHistory,
    sources: Sources<'_>,
) -> Vec<Finding> {
    let mut diagnoser = Diagnoser::default();
    diagnoser.history = history.clone();
    let input = Input::new(Arc::new(evidence.clone()), Purpose::Check);
    let diagnosis = diagnoser.observe(&Input { sources, ..input });
    assert_clear_steps(&diagnosis.findings);
    if evidence.connection.pods.is_none() {
        let input = RuleInput {
            evidence,
            history: &diagnoser.history,
            timeline: &diagnosis.timeline,
            sources: &sources,
            signals: &diagnosis.signals,
        };
        repeat_for_each_kind(&input, &diagnosis.findings);
    }
    diagnosis.findings
}

pub(super) fn assert_clear_steps(findings: &[Finding]) {
    for finding in findings.iter().flat_map(Finding::parts) {
        finding.next.assert_short_steps();
        assert_restart_follows_setting(finding);
    }
}

/// etcd reads these settings only at its start.
fn assert_restart_follows_setting(finding: &Finding) {
    let mut steps = finding.next.steps().iter().skip_while(|step| {
        let text = step.text.to_string();
        !text.contains("=BYTES") && !text.contains("auto-compaction-mode")
    });
    if steps.next().is_some() {
        let restarts =
            |step: &Instruction| step.means == ROLLING_RESTART || step.text.to_string().starts_with("start ");
        assert!(steps.any(restarts), "{}", finding.next);
    }
}

fn repeat_for_each_kind(input: &RuleInput<'_>, findings: &[Finding]) {
    let ids: Vec<_> = findings.iter().flat_map(Finding::parts).map(|f| f.key.rule).collect();
    for rule in all_rules().filter(|rule| ids.contains(&rule.id)) {
        assert_fit(InstallationKind::iter().flat_map(|kind| {
            let view = with_kind(input.evidence.clone(), kind);
            rule.run(&RuleInput { evidence: &view, ..*input }).into_iter().map(move |f| (kind, print(&f)))
        }));
    }
}

pub(super) fn with_kind(mut evidence: ClusterEvidence, kind: InstallationKind) -> ClusterEvidence {
    evidence.connection.installation = kind;
    if !kind.row().can_inspect_host {
        evidence.local_etcd = None;
    }
    if let Some(etcd) = evidence.local_etcd.as_mut().map(std::sync::Arc::make_mut) {
        etcd.installation = kind.into();
        if let RunState::Down { supervisor, definition_error } = &mut etcd.state {
            if kind.supervisor().0.is_none() {
                *supervisor = None;
            }
            if kind.layout().static_pod.is_none() {
                *definition_error = None;
            }
        }
        if let Some(repair) = &mut etcd.repair {
            repair.own.setup.installation = kind.into();
        }
        if kind != InstallationKind::Kubeadm {
            for file in &mut etcd.certificates {
                file.path = file.path.raw().replace("/etc/kubernetes", "").into();
            }
        }
    }
    evidence
}

pub(super) fn print(finding: &Finding) -> String {
    finding.next.print(Reader::Shell, &ConnectionFlags::default()).to_string()
}
