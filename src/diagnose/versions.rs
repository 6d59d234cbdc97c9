//! Rules about versions: different ones, known defects, end of support, and downgrades.

use itertools::Itertools;

use super::FlapPolicy::Immediate;
use super::{DiagnosisInput, FindingCollector, Rule};
use crate::model::Severity;
use crate::model::known_defects::{DefectCondition, Release, UPGRADE_TO_3_6, defects_of, is_supported};

pub(super) const RULES: &[Rule] = &[
    Rule {
        name: "versions_differ",
        when: "members run different versions: warning",
        source: "etcd's upgrade guides",
        from: "Status.version",
        meaning: "Different versions are only for the time of a rolling upgrade or downgrade. The cluster uses the \
            features of the oldest version.",
        flap_policy: Immediate,
        find: versions_differ,
    },
    Rule {
        name: "version_known_bad",
        when: "a later patch release of the same minor version fixes a known defect that can do harm here: note; \
            members can have different data (3.5.0 to 3.5.5): warning",
        source: "etcd's changelogs and security advisories, see the table at the end",
        from: "Status.version; TLS, learners and the calls of clients, to select the defects that can do harm",
        meaning: "The evidence lists each defect with its condition. etcd does not report every condition, so check \
            whether it applies to your cluster. A patch release does not change the data format: update one member \
            at a time.",
        flap_policy: Immediate,
        find: version_known_bad,
    },
    Rule {
        name: "version_unsupported",
        when: "a member runs a release without support: note",
        source: "etcd's support policy: the newest two minor versions, and 3.5 until 2027-07-08",
        from: "Status.version",
        meaning: "The etcd project no longer fixes these releases, not even security defects. Vendors may fix them \
            in their own builds.",
        flap_policy: Immediate,
        find: version_unsupported,
    },
    Rule {
        name: "downgrade",
        when: "a downgrade is enabled: warning",
        source: "",
        from: "Status.downgradeInfo (3.6 and later)",
        meaning: "While a downgrade is enabled, etcd keeps the cluster and its data compatible with the older \
            release, so that you can replace one member at a time. The downgrade ends when all members run the older \
            release.",
        flap_policy: Immediate,
        find: downgrade,
    },
];

fn versions_differ(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    let versions = input.view.versions();
    if versions.len() > 1 {
        let line = format!("members run different versions: {}", versions.iter().join(", "));
        let releases: Vec<_> = versions.iter().filter_map(|v| Release::parse(v.raw())).collect();
        let is_too_early = |r: &Release| defects_of(*r).any(|d| d.condition == UPGRADE_TO_3_6);
        let next = if downgrade_target(input).is_some() {
            "finish or cancel the downgrade"
        } else if releases.iter().any(is_too_early) && releases.iter().any(|r| *r >= Release(3, 6, 0)) {
            "update the members of 3.5 to its newest patch release first, then finish the upgrade"
        } else {
            "finish the upgrade"
        };
        let f = found.add(Severity::Warning, None, line, next);
        f.evidence.extend(version_of_each(input));
    }
}

fn version_of_each(input: &DiagnosisInput<'_>) -> impl Iterator<Item = String> {
    let members = input.view.members.iter();
    members.filter_map(|m| Some(format!("{}: {}", m.label(), m.status.as_ref()?.version)))
}

fn version_known_bad(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    for version in &input.view.versions() {
        let Some(release) = Release::parse(version.raw()) else { continue };
        let defects: Vec<_> = defects_of(release).filter(|d| can_do_harm(input, d.condition)).collect();
        // A defect that no patch release fixes, or that needs a rare action, is reported only beside other defects.
        let is_reason = |c: DefectCondition| !matches!(c, DefectCondition::Action(_));
        if !defects.iter().any(|d| is_reason(d.condition) && d.fix_for(release).is_some()) {
            continue;
        }
        let fixes: Vec<_> = defects.iter().filter_map(|d| d.fix_for(release)).collect();
        let (count, newest) = (fixes.len(), fixes.iter().max().copied().unwrap_or(release));
        let (major, minor) = (release.0, release.1);
        let f = if let Some(worst) = defects.iter().find(|d| d.condition == DefectCondition::AlwaysDataLoss) {
            let line = format!("etcd {version}: {}", worst.what);
            let next = format!(
                "compare the data, then update to the newest {major}.{minor} patch release, not to a later minor \
                    version"
            );
            let f = found.add(Severity::Warning, None, line, &next);
            f.action = Some("hash_check");
            f
        } else {
            let defects = if count == 1 { "a known defect".into() } else { format!("{count} known defects") };
            let line = format!("etcd {version} has {defects}, fixed in {newest}");
            let next = format!("update to the newest {major}.{minor} patch release");
            found.add(Severity::Note, None, line, &next)
        };
        f.key.subject = Some(version.to_string());
        f.evidence.extend(defects.iter().map(|d| d.describe(release)));
    }
}

/// Whether a defect can do harm in this cluster. An unknown condition counts as true and is printed with the defect.
fn can_do_harm(input: &DiagnosisInput<'_>, condition: DefectCondition) -> bool {
    let has_tls = || input.view.responding().any(|m| m.certificate.is_some());
    // `/metrics` have no entry for a method that was never called.
    let may_call = |method: &str| {
        input
            .view
            .responding()
            .any(|m| input.fresh(m).is_none_or(|x| x.methods.iter().any(|(m, _)| &*m.0 == method)))
    };
    match condition {
        DefectCondition::Tls => has_tls(),
        // A client certificate can contain the user name. Then no call shows that authentication is on.
        DefectCondition::Authentication => has_tls() || may_call("Auth/Authenticate"),
        DefectCondition::Learners => input.view.members.iter().any(|m| m.learner),
        DefectCondition::Leases => may_call("Lease/LeaseGrant"),
        DefectCondition::Always
        | DefectCondition::AlwaysDataLoss
        | DefectCondition::Defragmentation
        | DefectCondition::Unreported(_)
        | DefectCondition::Action(_) => true,
    }
}

fn version_unsupported(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    let is_old = |v: &str| Release::parse(v).is_some_and(|r| !is_supported(r, input.view.at));
    for version in input.view.versions().iter().filter(|v| is_old(v.raw())) {
        let line = format!("etcd {version} is out of support");
        let f = found.add(Severity::Note, None, line, "plan an upgrade, one minor version at a time");
        f.key.subject = Some(version.to_string());
    }
}

/// The target version of a running downgrade.
fn downgrade_target(input: &DiagnosisInput<'_>) -> Option<String> {
    let mut members = input.view.members.iter();
    members.find_map(|m| m.status.as_ref()?.downgrade_target.as_ref().map(ToString::to_string))
}

fn downgrade(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    if let Some(target) = downgrade_target(input) {
        let line = format!("a downgrade to {target} is in progress");
        let next = "finish it, one member at a time, or cancel it: etcdctl downgrade cancel";
        found.add(Severity::Warning, None, line, next).evidence.extend(version_of_each(input));
    }
}
