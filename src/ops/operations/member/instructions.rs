//! The steps on the host of a new member.

use itertools::Itertools;

use super::NewMember;
use super::checks::{has_started, member_at};
use crate::advice::guide::GuideLine::{self, Code, Text};
use crate::advice::installation::Procedure;
use crate::model::text::shell_quoted;
use crate::model::{ClusterEvidence, MemberView, sentence};

/// Returns whether a shell, a YAML file and `--initial-cluster` all take it as it is.
pub(super) fn is_plain_name(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

/// etcd matches the other members by their URLs. Their names only have to differ.
fn name_in_initial_cluster(m: &MemberView) -> String {
    match m.id {
        Some(id) if m.distinct_name.is_some() || !is_plain_name(m.name.raw()) => id.to_string(),
        _ => m.name.to_string(),
    }
}

/// Says how to start the new member, which `evidence` already lists.
/// It is empty if it has started: it must keep its data then.
pub(super) fn instructions(evidence: &ClusterEvidence, new: &NewMember) -> Vec<GuideLine> {
    let Some(learner) = member_at(evidence, &new.peer_urls).filter(|m| !has_started(m)) else {
        return Vec::new();
    };
    let mut installation = evidence.installation_of(learner);
    let pod =
        evidence.connection.pods.as_ref().and_then(|pods| pods.endpoint_of(&new.name, &learner.peer_urls));
    installation.pod = pod.map(|endpoint| endpoint.host().to_owned());
    let row = installation.row();
    let name = evidence.named_as(&new.name);
    if let Some(manual) = installation.manual(Procedure::Replace) {
        return vec![Text(sentence!("Start {} without data, as this page says: {}", name, manual.url))];
    }
    let mut entries = Vec::new();
    for m in evidence.members.iter().filter(|m| m.listed) {
        let name = if m == learner { new.name.clone() } else { name_in_initial_cluster(m) };
        entries.extend(m.peer_urls.iter().map(|url| format!("{name}={url}")));
    }
    let flags = [
        ("name", new.name.clone()),
        ("initial-advertise-peer-urls", learner.peer_urls.iter().join(",")),
        ("initial-cluster", entries.join(",")),
        ("initial-cluster-state", "existing".to_owned()),
    ]
    .map(|(flag, value)| (flag, shell_quoted(&value)));
    let leader_status = evidence.leader.and_then(|id| evidence.member(id)?.status.as_ref());
    let version = leader_status.map_or_default(|s| format!(" {}", s.version));
    let mut lines = vec![Text(if row.can_inspect_host {
        sentence!("On the host of {}: stop etcd, move its data aside, start etcd{version} with:", &name)
    } else {
        sentence!("The pod of {} must start without data, with etcd{version} and these flags:", &name)
    })];
    lines.extend(flags.iter().map(|(flag, value)| Code(format!("--{flag}={value}").into())));
    if row.can_inspect_host {
        lines.push(Text(
            "A --wal-dir must be empty too. Use the quota of the other members. Listen URLs, client URLs \
             and certificates must have the address of that host."
                .into(),
        ));
    }
    if let Some(text) = row.rejoin_variables {
        lines.push(Text(text.into()));
        for (flag, value) in &flags {
            lines.push(Code(format!("ETCD_{}={value}", flag.to_uppercase().replace('-', "_")).into()));
        }
    }
    lines.extend(installation.rejoin_guide());
    lines
}
