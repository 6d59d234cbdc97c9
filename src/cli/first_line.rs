//! The first line of `diagnose`, `status` and `health`: the verdict, the cluster and the worst finding.

use unicode_width::UnicodeWidthStr;

use super::output::TextReport;
use crate::config::{Origin, Settings};
use crate::diagnose::{Finding, FindingKind, finding_of_verdict};
use crate::model::{AlarmKind, ClusterEvidence, ClusterView, Part, Sentence, Verdict, VerdictKind, sentence};

/// The first line is the same for each terminal and for a pipe.
const FIRST_LINE_WIDTH: usize = 80;

/// Returns the name of the cluster. It is empty without a context and a cluster id.
pub fn known_name(settings: &Settings, view: &ClusterView) -> String {
    if view.cluster_id.is_none() && settings.context_name().is_none() {
        return String::new();
    }
    settings.cluster_name(view.cluster_id)
}

/// Says which cluster etcdtop has chosen, if the user has named none.
pub fn describe_found_cluster(settings: &Settings) -> Option<String> {
    let Origin::Host { what, .. } = &settings.endpoints.origin else { return None };
    Some(format!("found on this host ({what}, {})", settings.given_endpoints()))
}

pub fn describe_origin(settings: &Settings) -> String {
    describe_found_cluster(settings).unwrap_or_else(|| settings.selector())
}

/// Adds the first line, and returns its [`summary`].
pub fn add_first_line(
    out: &mut TextReport,
    name: &str,
    evidence: &ClusterEvidence,
    verdict: &Verdict,
    findings: &[Finding],
) -> Sentence {
    let name = if name.is_empty() { String::new() } else { format!("{name}: ") };
    let used = format!("{}  {name}", verdict.headline).width();
    let summary = summary(evidence, verdict, findings, FIRST_LINE_WIDTH.saturating_sub(used));
    out.headline(verdict.kind, &verdict.headline, sentence!("{name}{}", &summary));
    summary
}

/// Returns the first line, and below it what that line leaves out of the reason of the verdict.
pub fn format_verdict(
    name: &str,
    evidence: &ClusterEvidence,
    verdict: &Verdict,
    findings: &[Finding],
) -> TextReport {
    let mut out = TextReport::default();
    let summary = add_first_line(&mut out, name, evidence, verdict, findings);
    let rest = rest_of_reason(verdict, findings, &summary);
    if !rest.is_empty() {
        out.more(rest);
    }
    out
}

/// Returns the details of the reason that follow those of the first line.
/// A cause and the reason can have the same headline, such as `m3 does not respond`.
pub fn rest_of_reason(verdict: &Verdict, findings: &[Finding], summary: &Sentence) -> Sentence {
    if verdict.kind == VerdictKind::Healthy {
        return Sentence::default();
    }
    let is_separator = |part: &Part| matches!(part, Part::Detail(_));
    let reason = verdict.reason.parts();
    let pairs = reason.split(is_separator).zip(summary.parts().split(is_separator));
    let mut shown = pairs.take_while(|(own, other)| own == other).count();
    let worst = finding_of_verdict(verdict, findings).map(|worst| worst.kind);
    if verdict.kind == VerdictKind::ReadOnly && worst == Some(FindingKind::Alarm(AlarmKind::NoSpace)) {
        // Both start with the members that have raised the alarm.
        shown = 1;
    }
    Sentence::join(reason.split_inclusive(is_separator).skip(shown).flatten(), "")
}

/// Returns the words after the verdict. A cause stays whole. An effect keeps the details that fit into `columns`.
pub fn summary(
    evidence: &ClusterEvidence,
    verdict: &Verdict,
    findings: &[Finding],
    columns: usize,
) -> Sentence {
    if verdict.kind == VerdictKind::Healthy {
        let mut health = Sentence::from(evidence.describe_health());
        if let Some(leader) = evidence.leader {
            health.push(format!(", leader {}", evidence.name_of(leader)));
        }
        return if verdict.reason.is_empty() { health } else { health.with_detail("; ", &verdict.reason) };
    }
    let Some(worst) = finding_of_verdict(verdict, findings) else { return verdict.reason.clone() };
    if worst.cause.is_some() || !worst.is_unavailability() {
        return worst.line();
    }
    if worst.is_outage() { verdict.reason.shorten(columns) } else { worst.line().shorten(columns) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnose::{Diagnoser, Sources};
    use crate::testing::recorded_states::{recorded_states, recorded_views};

    #[test]
    fn verdict_has_each_clause_of_its_reason_and_no_headline_twice() {
        let mut with_rest = 0;
        for file in recorded_states() {
            let view = recorded_views(&file).pop().unwrap();
            let diagnosis = Diagnoser::once(&view, &Sources::default());
            let (verdict, findings) = (diagnosis.verdict(), diagnosis.findings());
            let summary = summary(&view, verdict, findings, 50);
            let rest = rest_of_reason(verdict, findings, &summary);
            let text = format!("{summary}\n{rest}");
            for clause in verdict.reason.parts().split(|part| matches!(part, Part::Detail(_))) {
                assert!(text.contains(&Sentence::join(clause, "").to_string()), "{}: {text}", file.display());
            }
            if !rest.is_empty() {
                let headline = verdict.reason.shorten(0).to_string();
                assert_eq!(text.matches(&headline).count(), 1, "{}: {text}", file.display());
                with_rest += 1;
            }
        }
        assert!(with_rest > 10, "{with_rest}");
    }
}
