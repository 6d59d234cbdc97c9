use itertools::Itertools;
use strum::IntoEnumIterator;

use super::*;
use crate::advice::next_step::Basis;
use crate::advice::verbs::is_harmless;
use crate::model::installation::InstallationKind;

#[test]
fn pattern_of_a_message_is_not_shown() {
    let mut group = WarningGroup { message: "raft.node: * lost leader *".into(), ..WarningGroup::default() };
    assert_eq!(group.describe_message(), "raft.node: ... lost leader ...");
    group.cause = Some(Cause::LeaderChanges);
    assert_eq!(group.describe_message(), Cause::LeaderChanges.row().text);
}

#[test]
fn each_cause_has_a_row() {
    for cause in Cause::iter() {
        assert!(ROWS.contains_key(&cause), "assets/etcd-causes.toml needs [{}]", <&str>::from(cause));
    }
}

fn advise(cause: Cause, quote: &str, kind: InstallationKind) -> NextStep {
    LogError { known: Some(cause), quote: quote.into() }.advice(&kind.into()).unwrap()
}

fn bases(next: &NextStep) -> Vec<Basis> {
    next.steps().iter().map(|step| step.basis).collect()
}

#[test]
fn each_change_has_a_condition_or_a_certain_error() {
    for (cause, kind) in Cause::iter().cartesian_product(InstallationKind::iter()) {
        let (row, installation) = (cause.row(), kind.into());
        let look = LogError { known: Some(cause), quote: "".into() }.look(&installation);
        assert!(bases(&look).iter().all(|basis| *basis == Basis::Harmless), "{cause:?}: {look}");
        let Some(repair) = cause.repair(&installation) else { continue };
        let changes = bases(&repair.measured()).into_iter().positions(|basis| basis == Basis::Measured);
        let changes = changes.collect_vec();
        if row.condition.is_some() {
            assert!(changes == [0] && !row.look.is_empty() && !row.is_certain, "{cause:?}");
        } else {
            assert!(changes.is_empty() || row.is_certain, "{cause:?} needs a condition");
        }
    }
}

#[test]
fn step_that_the_table_calls_harmless_has_a_harmless_verb() {
    for (cause, kind) in Cause::iter().cartesian_product(InstallationKind::iter()) {
        let installation = kind.into();
        let look = LogError { known: Some(cause), quote: "".into() }.look(&installation);
        let all = look.then(cause.repair(&installation).unwrap_or_default().measured());
        for step in all.steps().iter().filter(|step| step.basis == Basis::Harmless) {
            let (text, condition) = (step.text.to_string(), step.conditions.first());
            let action = condition.and_then(|c| text.strip_prefix(&format!("{c}, "))).unwrap_or(&text);
            assert!(is_harmless(action), "{cause:?} needs is_change: {text}");
        }
    }
}

#[test]
fn logged_cause_has_a_look_and_a_condition_and_a_measured_one_has_neither() {
    let logged = advise(Cause::PortInUse, "", InstallationKind::Systemd);
    assert_eq!(bases(&logged), [Basis::Harmless, Basis::Conditional, Basis::Conditional]);
    let measured = Cause::PortInUse.repair(&Installation::default()).unwrap().measured();
    assert_eq!(bases(&measured), [Basis::Measured, Basis::Conditional]);
    assert_eq!(bases(&advise(Cause::UnknownFlag, "", InstallationKind::Systemd)), [Basis::Measured]);
}

#[test]
fn look_has_the_arguments_of_the_error() {
    use InstallationKind::{Docker, Systemd, Talos};
    let bind = "listen tcp [::1]:2380: bind: address already in use";
    let open = "open /srv/a$b/db: permission denied";
    let cases: [(_, _, _, &[&str]); 10] = [
        (Cause::PortInUse, bind, Systemd, &["ss -atnp 'sport = :2380'"]),
        (Cause::PortInUse, "address already in use", Systemd, &["ss -atnp"]),
        (Cause::PortInUse, bind, Talos, &[]),
        (Cause::NoPermission, open, Systemd, &["namei -l '/srv/a$b/db'"]),
        // The host does not have the paths of a container.
        (Cause::NoPermission, open, Docker, &[]),
        (Cause::NoPermission, "open /srv/a...b/db: permission denied", Systemd, &[]),
        (
            Cause::PeerUnreachable,
            "dial tcp 10.0.0.2:2380: i/o timeout",
            Systemd,
            &["nc -zv -w 3 10.0.0.2 2380"],
        ),
        (Cause::PeerUnreachable, "read tcp 10.0.0.1:5->10.0.0.2:2380: i/o timeout", Systemd, &[]),
        (
            Cause::PeerNameUnknown,
            "lookup kv-b on 10.0.0.9:53: no such host",
            Systemd,
            &["getent hosts kv-b", "etcdtop diagnose"],
        ),
        (Cause::PeerNameUnknown, "lookup --help: no such host", Systemd, &["etcdtop diagnose"]),
    ];
    for (cause, quote, kind, commands) in cases {
        assert_eq!(advise(cause, quote, kind).commands(), commands, "{quote}");
    }
}

#[test]
fn each_repair_of_an_exit_that_names_a_start_is_marked() {
    for cause in Cause::iter().filter(|cause| cause.row().kind == CauseKind::Exit) {
        let Some(repair) = cause.advice(&Installation::default()) else { continue };
        let look = LogError { known: Some(cause), quote: "".into() }.look(&Installation::default());
        let mut texts = repair.steps()[look.steps().len()..].iter().map(|step| format!(", {}", step.text));
        let names_start = texts.any(|text| text.contains(", start ") || text.contains(" and start "));
        assert_eq!(repair.has_start(), names_start, "{cause:?}: {repair}");
    }
}

/// Each other cause may have gone, or has a look-alike.
#[test]
fn only_errors_that_name_their_cause_are_certain() {
    let certain = Cause::iter().filter(|cause| cause.row().is_certain).map(<&str>::from).sorted().join(" ");
    let expected = "flag_and_variable ignored_setting invalid_setting large_request many_pings newer_data \
        no_certificate unknown_flag v2_requests wrong_token";
    assert_eq!(certain, expected);
}
