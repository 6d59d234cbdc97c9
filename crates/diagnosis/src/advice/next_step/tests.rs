use super::*;
use crate::advice::change::{Change, harmless};
use crate::model::ConnectionFlag;

#[test]
fn diagnosis_at_other_endpoints_keeps_the_credentials() {
    let etcdctl =
        ["endpoints", "cacert"].map(|name| ConnectionFlag { name, value: "a".into(), is_variable: false });
    let flags = ConnectionFlags { etcdctl: etcdctl.into(), ..ConnectionFlags::default() };
    let command = harmless!("diagnose").by(Means::DiagnoseAt("b".into())).command(&flags);
    assert_eq!(command.unwrap(), "etcdtop --endpoints=b --cacert=a diagnose");
}

#[test]
fn only_commands_of_etcdtop_get_the_connection_flags() {
    let next = harmless!("wait")
        .then(harmless!("look there").by_etcdtop("status"))
        .then(harmless!("look there").by_shell("etcdtop diagnose").on("m2"));
    assert_eq!(next.steps()[2].host, Some("m2".into()));
    assert_eq!(
        next.rows(&ConnectionFlags::of_endpoints("a:1")),
        [
            StepRow::Text("1. Wait.".into()),
            StepRow::Text("2. Look there:".into()),
            StepRow::Command("etcdtop --endpoints=a:1 status".into()),
            StepRow::Text("3. On m2, look there:".into()),
            StepRow::Command("etcdtop diagnose".into()),
        ]
    );
}

#[test]
fn condition_stands_before_the_first_step() {
    let step = || Change::new("restore").measured();
    assert_eq!(step().only_if("if lost").to_string(), "if lost, restore");
    assert_eq!(
        step().after(Change::new("stop").measured()).only_if("if lost").to_string(),
        "if lost, stop; restore"
    );
}

#[test]
fn conditions_stay_data_beside_the_text() {
    let choice = Change::from(Change::new("restore {file}").only_if("if {file} is newer"));
    let next = Change::default().then_one_of(vec![choice]).continue_only_if("m2 is lost");
    let next = next.fill(|text| text.replace("{file}", "a.db"));
    let [gate, restore] = next.steps() else { panic!("{next}") };
    assert_eq!((gate.id, &gate.conditions[..]), (Some(StepId::Gate), &["if m2 is lost".into()][..]));
    assert_eq!(restore.conditions, ["for choice A", "if a.db is newer"].map(Sentence::from));
}

#[test]
fn key_stands_before_its_action_and_command_at_the_end() {
    let flags = ConnectionFlags::of_endpoints("a:1");
    let step = Change::new("defragment").by_action(Action::Defragment).measured().after(harmless!("wait"));
    for (reader, printed) in [
        (Reader::Dashboard { key: Some("F5") }, "wait; press F5: defragment"),
        (Reader::Dashboard { key: None }, "wait; defragment"),
        (Reader::Shell, "wait; defragment. Run: etcdtop --endpoints=a:1 defrag"),
    ] {
        assert_eq!(step.print(reader, &flags), printed);
    }
}

#[test]
fn each_change_keeps_its_own_basis() {
    let port = 2379;
    let stop = Change::new("stop it").only_if("if it is not etcd");
    let free = Change::new("free space").then(stop).then(harmless!("start etcd")).measured();
    let next = harmless!("find the process at port {port}").by_shell("ss -ltnp").then(free);
    let bases = next.steps().iter().map(|step| step.basis).collect_vec();
    assert_eq!(bases, [Basis::Harmless, Basis::Measured, Basis::Conditional, Basis::Harmless]);
    assert_eq!(next.steps()[2].text.to_string(), "if it is not etcd, stop it");
}

#[test]
fn postponed_step_keeps_its_basis_and_loses_its_command() {
    let change = Change::new("defragment").by_action(Action::Defragment);
    for (step, basis) in
        [(change.clone().measured(), Basis::Measured), (change.only_if("if"), Basis::Conditional)]
    {
        let mut next = step.then(harmless!("check it"));
        next.postpone_from(0, "later".into());
        let [only] = next.steps() else { panic!("{next}") };
        assert_eq!((only.basis, only.action()), (basis, None));
        assert_eq!(only.text.to_string().contains("diagnose"), basis == Basis::Conditional);
    }
}

#[test]
fn last_step_of_two_members_is_kept_once() {
    let steps = |name: &str| harmless!("look at {name}").then(harmless!("wait"));
    assert_eq!(steps("a").then_sharing_end(steps("b")), harmless!("look at a").then(steps("b")));
    assert_eq!(steps("a").then_sharing_end(harmless!("look at b")).steps().len(), 3);
}
