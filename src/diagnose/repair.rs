//! The next steps for a member or a cluster that has lost its data.

use itertools::Itertools;

use super::DiagnosisInput;
use crate::model::endpoint::Address;
use crate::model::local_etcd::LocalEtcd;
use crate::model::next_step::{Means, NextStep};
use crate::model::revisions::format_revision;
use crate::model::text::shell_quoted;
use crate::model::{Endpoint, MemberView, UntrustedText};

pub fn stop_command(etcd: Option<&LocalEtcd>) -> &'static str {
    if etcd.is_some_and(|etcd| etcd.is_static_pod) {
        "stop etcd (mv /etc/kubernetes/manifests/etcd.yaml /etc/kubernetes/)"
    } else {
        "systemctl stop etcd"
    }
}

pub(super) const fn start_command(etcd: &LocalEtcd) -> &'static str {
    if etcd.is_static_pod {
        "check that the kubelet runs (systemctl status kubelet)"
    } else {
        "start it (systemctl start etcd)"
    }
}

/// Only a cluster with a quorum can give a member new data. Without one, the data of this host may be the last copy.
pub(super) fn advise_on_lost_data(input: &DiagnosisInput<'_>, etcd: &LocalEtcd) -> NextStep {
    let view = input.view;
    if view.leader.is_some() && view.outage().is_none() {
        let step = match view.row_of(etcd).filter(|m| m.listed && !m.name.is_empty()) {
            Some(m) if m.learner => {
                NextStep::new("remove it, and add it again", super::member_command("remove", m))
            }
            Some(m) => NextStep::new("replace it", super::member_command("replace", m)),
            None => {
                let urls = shell_quoted(&etcd.peer_urls.iter().map(UntrustedText::raw).join(","));
                let command = format!("member add {} --peer-urls={urls}", shell_quoted(etcd.name.raw()));
                NextStep::new("add it as a new member", Means::Etcdtop(command))
            }
        };
        return step.after(stop_command(Some(etcd)));
    }
    let db = etcd.data.as_ref().and_then(|data| data.db).filter(|db| db.member_count > 0);
    // `--initial-cluster` does not count: that of kubeadm's first member always names only this member.
    match (db, db.map_or(0, |db| db.member_count).max(view.member_count())) {
        (Some(db), 1) => {
            let text = format!(
                "rebuild it from its db (loses writes after revision {}; a snapshot loses more)",
                format_revision(db.revision)
            );
            let flag = if etcd.is_default_setup { String::new() } else { data_dir_flag(etcd) };
            after_stop(NextStep::new(text, Means::Etcdtop(format!("recover quorum{flag}"))), Some(etcd))
        }
        // The member list is from an earlier run, and members may have joined since.
        (_, 1) => advise_restore(input, "if it is still the only member, "),
        _ => "if the other members have a quorum, run etcdtop member replace there; if not, keep its data and repair them first; if no member has good data, restore a snapshot".into(),
    }
}

pub(super) fn advise_restore(input: &DiagnosisInput<'_>, condition: &str) -> NextStep {
    let Some(file) = input.backup_file else {
        return NextStep::new(
            format!("{condition}find the last good snapshot, and restore it"),
            Means::Offline("snapshot list".into()),
        );
    };
    let (file, etcd) = (shell_quoted(&file.display().to_string()), input.view.local_etcd.as_deref());
    let command = match etcd {
        Some(etcd) if etcd.is_static_pod => format!("snapshot restore {file} --static-pods"),
        Some(etcd) => format!("snapshot restore {file}{}", data_dir_flag(etcd)),
        None => {
            return NextStep::new(
                format!("{condition}restore the last good snapshot"),
                Means::Offline(format!("snapshot restore-plan {file}")),
            );
        }
    };
    after_stop(
        NextStep::new(
            format!("{condition}restore the last good snapshot, which loses later writes"),
            Means::Offline(command),
        ),
        etcd,
    )
}

/// `etcd` has been restored, and the member `name` must get the same snapshot.
pub(super) fn advise_restore_of(etcd: &LocalEtcd, name: &UntrustedText) -> NextStep {
    let Some(restore) = &etcd.restore else { return "restore the same snapshot".into() };
    let stop = if etcd.is_static_pod { "" } else { ", stop etcd" };
    match restore.other_members.iter().find(|(member, _)| member == name) {
        Some((_, arguments)) => NextStep::new(
            format!("on the host of {name}, get a copy of the snapshot{stop}, and restore it"),
            Means::Offline(arguments.to_string()),
        ),
        None => format!("on the host of {name}, restore the same snapshot with --restore-id={}", restore.id)
            .into(),
    }
}

/// A restore stops a static pod by itself.
fn after_stop(step: NextStep, etcd: Option<&LocalEtcd>) -> NextStep {
    if etcd.is_some_and(|etcd| etcd.is_static_pod) { step } else { step.after(stop_command(etcd)) }
}

fn data_dir_flag(etcd: &LocalEtcd) -> String {
    let directory = etcd.data_dir.as_ref().filter(|_| !etcd.is_static_pod);
    directory
        .map_or_else(String::new, |path| format!(" --data-dir={}", shell_quoted(&path.display().to_string())))
}

/// The advertised URLs come first, because the endpoint may be a tunnel. A loopback address comes last.
pub(super) fn host_of(m: &MemberView) -> Option<UntrustedText> {
    let advertised =
        m.peer_urls.iter().chain(&m.client_urls).filter_map(|url| Endpoint::parse(&url.to_string()).ok());
    let has_host =
        |e: &Endpoint| matches!(e.address(), Address::Tcp { .. }) && !["0.0.0.0", "::"].contains(&e.host());
    let best = advertised.chain(m.endpoint.clone()).filter(has_host).min_by_key(Endpoint::is_loopback)?;
    Some(best.host().into())
}
