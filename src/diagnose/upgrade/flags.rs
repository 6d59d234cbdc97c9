//! Checks the flags of the members on this host.

use super::evidence::UpgradeEvidence;
use crate::model::next_step::NextStep;
use crate::model::upgrade::flags::unsupported_flags;
use crate::model::upgrade::{FlagInUse, MinorVersion, UpgradeCheck, minor_of};
use crate::model::{ClusterView, Severity};

/// Returns `None` if no member that must change its version runs on this host.
pub(super) fn check_flags(
    view: &ClusterView,
    target: MinorVersion,
    evidence: &UpgradeEvidence,
) -> Option<UpgradeCheck> {
    let mut check = UpgradeCheck::new("flags", "flags of members on this host that the new version lacks");
    for (id, local) in &evidence.local {
        let name = view.name_of(*id);
        let from = view.member(*id).and_then(minor_of);
        if let Some(from) = from.filter(|from| unsupported_flags(*from, target).is_empty()) {
            check
                .not_checked
                .push(format!("etcdtop does not know which flags of {from} are missing in {target}"));
        } else if let Err(reason) = local {
            check.not_checked.push(format!("the flags of {name} are unknown: {reason}"));
        }
        for FlagInUse { flag, prevents_start } in local.iter().flat_map(|local| &local.flags) {
            let text = format!("{}{}", flag.name, flag.value.map_or_else(String::new, |v| format!("={v}")));
            let change = flag.replacement.as_ref().map_or_else(|| "remove it".into(), |r| format!("use {r}"));
            let next =
                format!("{change} on each member, and restart them with the same version, one at a time");
            if *prevents_start {
                let line = format!("{name} runs with --{text}, and {target} does not start with it");
                check.add("flag_removed", Severity::Critical, line, next);
            } else if flag.name.ends_with("peer-skip-client-san-verification") {
                let line =
                    format!("{name} has {text}, and {target} ignores it, so it can refuse the other members");
                let next = NextStep::from(next).then(
                    "in a config file, the key is skip-client-san-verification below peer-transport-security",
                );
                check.add("setting_ignored", Severity::Critical, line, next);
            } else {
                let line =
                    format!("{name} has {text} in its environment or config file, and {target} ignores it");
                check.add("setting_ignored", Severity::Warning, line, next);
            }
        }
    }
    (!evidence.local.is_empty()).then_some(check)
}
