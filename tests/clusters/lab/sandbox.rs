//! The sandbox: any fault on any member, and its repair.

use std::time::Duration;

use etcdtop::etcd::Dialer;
use etcdtop::lab::actions::{COLOR_KEY, DiagramKind, LabAction, MemberSlot, PRICE_KEY, SlotAssignment};
use etcdtop::lab::scenario::ScenarioCluster;
use etcdtop::lab::scenarios::TABLE;
use etcdtop::lab::session::LabSession;
use etcdtop::lab::view::diagram::Diagram;
use etcdtop::lab::view::{ActionChoice, CoachView};
use etcdtop::lab::{LabController, Load, LoadKind, MAINTENANCE_QUOTA, fill_for_maintenance};
use etcdtop::model::ConnectionFlags;
use etcdtop::model::VerdictKind;
use etcdtop::poll::{ClusterPoller, HUNG_TIMEOUT, LocalOptions, PollOptions};
use etcdtop::sandbox::{SandboxOptions, free_ports};
use etcdtop_diagnosis::testing::assess_cluster;
use fastrand::Rng;
use rustix::process::Signal;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{directories, lab_processes};
use crate::common::process::{members, send};
use crate::common::pty::Pty;
use crate::common::run::program;
use crate::common::screen::pane;
use crate::common::wait_timeout;
use crate::support::capacity::{reserve, reserve_blocking};
use crate::support::cluster::{NEWEST, TestCluster};
use crate::support::wrapped_etcd::WrappedEtcd;

const RANDOM_ACTIONS: usize = 20;

async fn start(members: usize, version: &str) -> (LabSession, ClusterPoller) {
    let cluster = ScenarioCluster { members, ..ScenarioCluster::SANDBOX };
    let slots = SlotAssignment::assign(members, 0);
    let mut lab = LabController::start(&cluster, Some(version.into()), Some(program()), slots).await.unwrap();
    lab.load = Load::start(&lab.cluster, LoadKind::Light);
    let session = LabSession::without_lesson(lab).unwrap();
    let poller = ClusterPoller::start(PollOptions {
        dialer: Dialer::new(session.access.clone(), &session.endpoints).unwrap(),
        endpoints: session.endpoints.clone(),
        interval: Duration::from_millis(250),
        metrics_interval: None,
        hung_timeout: HUNG_TIMEOUT,
        known_members: Vec::new(),
        configured_members: Vec::new(),
        local: LocalOptions::default(),
        connection: ConnectionFlags::default(),
    });
    session.follow(poller.views());
    (session, poller)
}

/// Runs the action that `choose` takes from the menu. Returns the reason if the lab refuses it.
async fn run(
    session: &LabSession,
    mut choose: impl FnMut(&CoachView) -> Option<ActionChoice>,
) -> Option<String> {
    let mut coach = session.coach.clone();
    let mut progress = session.progress.clone();
    let before = progress.borrow().finished_actions;
    let mut choice = None;
    let offered = coach.wait_for(|view| {
        choice = if view.running_action.is_none() { choose(view) } else { None };
        choice.is_some()
    });
    drop(
        timeout(wait_timeout(), offered)
            .await
            .unwrap_or_else(|error| panic!("the menu does not have the action: {error}"))
            .unwrap(),
    );
    let choice = choice.unwrap();
    session.coach.borrow().all_choices().for_each(check_command);
    println!("{}", choice.title);
    session.run_action(choice);
    let finished = timeout(wait_timeout(), progress.wait_for(|now| now.finished_actions > before)).await;
    finished.unwrap_or_else(|error| panic!("the action does not finish: {error}")).unwrap().refused.clone()
}

async fn run_offered(session: &LabSession, action: LabAction) {
    let wanted = action.choice(&session.slots);
    let refusal = run(session, |view| view.all_choices().find(|choice| **choice == wanted).cloned()).await;
    assert_eq!(refusal, None);
}

async fn wait_for_verdict(poller: &ClusterPoller, kind: VerdictKind) {
    let mut views = poller.views();
    let is_reached =
        timeout(wait_timeout(), views.wait_for(|view| assess_cluster(view).kind == kind)).await.is_ok();
    assert!(is_reached, "not {kind:?}: {:?}", assess_cluster(&views.borrow()));
}

fn choose_any(rng: &mut Rng, view: &CoachView) -> Option<ActionChoice> {
    let group = rng.choice(&view.groups)?;
    rng.choice(&group.choices).cloned()
}

fn has_fault(view: &CoachView) -> bool {
    view.groups.iter().any(|group| group.has_fault)
}

/// Only the request of a client needs a cluster that works.
fn is_request(choice: &ActionChoice) -> bool {
    let starts = ["$ etcdctl put", "$ etcdctl get lab/stock", "$ etcdctl txn --", "$ etcdctl move-leader"];
    choice.title.starts_with("set ") || starts.iter().any(|start| choice.command.starts_with(start))
}

/// Returns whether the lab has done the action. The state of the lab must explain a refusal.
async fn run_random(session: &LabSession, poller: &ClusterPoller, rng: &mut Rng) -> bool {
    let mut chosen = None;
    let refusal = run(session, |view| {
        chosen = choose_any(rng, view);
        chosen.clone()
    });
    let Some(reason) = refusal.await else { return true };
    println!("  refused: {reason}");
    // The menu has changed since the choice.
    if reason.starts_with("not possible now") {
        return false;
    }
    let choice = chosen.unwrap();
    assert!(is_request(&choice), "{}: {reason}", choice.title);
    if !has_fault(&session.coach.borrow()) {
        // An election can follow a repair. After it, the request must work.
        wait_for_verdict(poller, VerdictKind::Healthy).await;
        if session.coach.borrow().all_choices().any(|offered| *offered == choice) {
            assert_eq!(run(session, |_| Some(choice.clone())).await, None);
        }
    }
    false
}

/// For other actions, set `SEED`.
async fn check_random_actions(members: usize, version: &str, first: Option<LabAction>) {
    let _reservation = reserve(members).await;
    let seed = std::env::var("SEED").map_or(85, |seed| seed.parse().unwrap());
    let mut rng = Rng::with_seed(seed);
    let (session, poller) = start(members, version).await;
    wait_for_verdict(&poller, VerdictKind::Healthy).await;
    if let Some(action) = first {
        run_offered(&session, action).await;
        wait_for_verdict(&poller, VerdictKind::ReadOnly).await;
    }
    let mut done = 0;
    let mut tried = 0;
    while done < RANDOM_ACTIONS || !has_fault(&session.coach.borrow()) {
        tried += 1;
        assert!(tried <= 5 * RANDOM_ACTIONS, "{done} actions were done: too few, or they left no fault");
        done += usize::from(run_random(&session, &poller, &mut rng).await);
    }
    run_offered(&session, LabAction::RepairAll).await;
    let mut coach = session.coach.clone();
    drop(
        timeout(wait_timeout(), coach.wait_for(|view| view.choices.is_empty()))
            .await
            .unwrap_or_else(|error| panic!("a fault is left: {error}")),
    );
    for index in 0..members {
        run_offered(&session, LabAction::PutThrough(MemberSlot::At(index), COLOR_KEY, "green")).await;
    }
    wait_for_verdict(&poller, VerdictKind::Healthy).await;
    let directory = [session.directory.clone()];
    assert!(lab_processes(&directory).len() >= members);
    session.stop().await;
    assert_eq!(lab_processes(&directory), Vec::<String>::new());
    assert!(!directory[0].exists());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn repair_all_ends_random_faults_of_five_members() {
    check_random_actions(5, NEWEST, None).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn repair_all_ends_random_faults_and_a_full_quota() {
    check_random_actions(3, "3.5", Some(LabAction::FillQuota)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn repair_all_ends_random_faults_of_a_single_member() {
    check_random_actions(1, "3.4", None).await;
}

/// Returns how many fsyncs of the WAL have taken more than 256 ms.
async fn count_slow_fsyncs(session: &LabSession) -> u64 {
    let address = session.endpoints[0].raw().trim_start_matches("http://");
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: lab\r\nConnection: close\r\n\r\n").await.unwrap();
    let mut body = String::new();
    stream.read_to_string(&mut body).await.unwrap();
    let [fast, all] = ["0.256", "+Inf"].map(|limit| {
        let name = format!("etcd_disk_wal_fsync_duration_seconds_bucket{{le=\"{limit}\"}} ");
        body.lines().find_map(|line| line.strip_prefix(&name)?.parse::<u64>().ok()).unwrap()
    });
    all - fast
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: strace"]
async fn slow_disk_delays_real_fsyncs_until_its_repair_or_a_kill() {
    let _reservation = reserve(1).await;
    let (session, _poller) = start(1, NEWEST).await;
    let slot = MemberSlot::At(0);
    let count_traced = || {
        let traced = members(std::process::id().cast_signed()).into_iter().filter(|pid| {
            let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
            let command = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            command.contains(session.directory.to_str().unwrap()) && !status.contains("TracerPid:\t0\n")
        });
        traced.count()
    };
    let repairs: [&[LabAction]; 3] = [
        &[LabAction::RepairDisk(slot)],
        &[LabAction::RepairAll],
        &[LabAction::Kill(slot), LabAction::Start(slot)],
    ];
    for repair in repairs {
        let before = count_slow_fsyncs(&session).await;
        run_offered(&session, LabAction::SlowDisk(slot)).await;
        run_offered(&session, LabAction::PutThrough(slot, COLOR_KEY, "green")).await;
        assert!(count_slow_fsyncs(&session).await > before);
        assert_eq!(count_traced(), 1);
        for action in repair {
            run_offered(&session, *action).await;
        }
        assert_eq!(count_traced(), 0, "{repair:?}");
    }
    session.stop().await;
}

/// The shell of the lab isolates only etcdctl and etcdtop.
fn check_command(choice: &ActionChoice) {
    let starts = ["# ", "$ etcdctl ", "$ etcdtop ", "$ for i in "];
    assert!(starts.iter().any(|start| choice.command.starts_with(start)), "{choice:?}");
}

#[test]
fn commands_for_a_host_are_comments() {
    let slots = SlotAssignment::assign(3, 0);
    for action in TABLE.iter().flat_map(|scenario| scenario.actions(&slots)) {
        check_command(&action.choice(&slots));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn sandbox_follows_a_compaction_and_a_new_member_of_another_client() {
    let _reservation = reserve(2).await;
    let (session, poller) = start(1, NEWEST).await;
    let mut client = etcd_client::Client::connect([session.endpoints[0].to_string()], None).await.unwrap();
    let revision = client.put("a", "1", None).await.unwrap().header().unwrap().revision();
    client.compact(revision, None).await.unwrap();
    run_offered(&session, LabAction::Show(DiagramKind::Reads)).await;
    client.put(PRICE_KEY, "5", None).await.unwrap();
    let mut coach = session.coach.clone();
    let event = coach.wait_for(
        |view| matches!(&view.diagram, Some(Diagram::Reads(reads)) if reads[0].watch.revision().is_some()),
    );
    drop(timeout(wait_timeout(), event).await.expect("the watch gets no event"));

    run_offered(&session, LabAction::Show(DiagramKind::Write)).await;
    let url = format!("http://127.0.0.1:{}", free_ports(1).unwrap()[0]);
    let join = LabAction::Join(MemberSlot::At(1)).choice(&session.slots);
    // The second member finds the data of the first one.
    for round in 0..2 {
        let options = etcd_client::MemberAddOptions::new().with_is_learner();
        let id = client.member_add([url.clone()], Some(options)).await.unwrap().member().unwrap().id();
        let offered = coach.wait_for(|view| view.all_choices().any(|choice| *choice == join));
        drop(timeout(wait_timeout(), offered).await.expect("the menu does not have the new member"));
        run_offered(&session, LabAction::RepairAll).await;
        let joined = coach.wait_for(|view| view.choices.is_empty());
        drop(timeout(wait_timeout(), joined).await.expect("the new member is not healthy"));
        let traced = coach.wait_for(
            |view| matches!(&view.diagram, Some(Diagram::Write(write)) if write.members.len() == 2),
        );
        drop(timeout(wait_timeout(), traced).await.expect("the diagram does not have the new member"));
        if round == 1 {
            run_offered(&session, LabAction::FillQuota).await;
            run_offered(&session, LabAction::FreeSpace).await;
            client.put("a", "2", None).await.unwrap();
        }
        client.member_remove(id).await.unwrap();
    }
    drop(poller);
    session.stop().await;
}

/// Returns the digit of the first entry of the open menu that contains `text`.
fn digit_of(screen: &str, text: &str) -> Option<char> {
    pane(screen, "Actions on the lab")
        .iter()
        .find_map(|entry| entry.chars().next().filter(|digit| digit.is_ascii_digit() && entry.contains(text)))
}

/// Opens the menu, and chooses the entries with these texts, one after the other.
pub fn choose(p: &mut Pty, texts: &[&str]) {
    // An open menu does not change, and the screen can show a fault before the menu has its repair.
    crate::common::wait_for(&format!("{texts:?} in the menu"), || {
        p.wait_until("no menu", |screen| !screen.contains("Actions on the lab"));
        p.keys("A");
        let mut title = "Actions on the lab";
        for text in texts {
            let Some(digit) = digit_of(&p.wait(title), text) else {
                p.keys("A");
                return None;
            };
            p.keys(&format!("{digit}\r"));
            title = "Actions on the lab: ";
        }
        Some(())
    });
}

#[test]
fn lab_without_a_lesson_offers_faults_repairs_and_diagrams() {
    let _reservation = reserve_blocking(3);
    let etcd = WrappedEtcd::without_fsync();
    let mut p = etcd.pty(80, 24, &["lab"], &[]);
    p.wait("HEALTHY");
    assert!(!p.wait("A lab").contains("Coach"));
    p.keys("7");
    p.wait("growth of");
    p.keys("1");
    choose(&mut p, &["m2", "kill m2"]);
    p.wait("DEGRADED");
    p.wait("press A: start");
    assert_eq!(members(p.pid()).len(), 2);
    choose(&mut p, &["stopped"]);
    let menu = p.wait("Actions on the lab: m2");
    assert!(menu.contains("start m2") && digit_of(&menu, "kill").is_none(), "{menu}");
    p.keys("\x1b");
    p.wait("repair all");
    p.keys("A");
    choose(&mut p, &["m3", "cut m3 off from"]);
    p.wait("m3 is cut off");
    p.wait("no leader");
    choose(&mut p, &["repair all"]);
    p.wait("all faults are repaired");
    p.wait("HEALTHY");
    p.keys("7");
    p.wait("put lab/");
    p.wait("Election");
    p.keys("1");
    choose(&mut p, &["diagrams", "a lock"]);
    p.wait("The worker sends keep-alives");
    p.wait("lab/a, lab/b");
    choose(&mut p, &["diagrams", "the Raft log"]);
    p.wait("╭ Raft log");
    // With 24 rows, the leases can fit below a short election, and then need no page.
    p.resize(80, 16);
    p.wait_until("the key for the leases", |screen| screen.contains("╭ Raft log") && screen.contains("pgdn"));
    p.keys("\x1b[6~");
    p.wait_until("the leases", |screen| screen.contains("pgup back") && screen.contains("lab/a, lab/b"));
    let directories = directories(p.pid());
    p.keys("q");
    assert!(p.exit().success());
    assert_eq!(lab_processes(&directories), Vec::<String>::new());
}

#[test]
fn lab_says_why_a_member_has_exited() {
    let _reservation = reserve_blocking(1);
    let etcd = WrappedEtcd::without_fsync();
    let p = etcd.pty(120, 40, &["lab", "--members", "1"], &[]);
    p.wait("HEALTHY");
    send(members(p.pid())[0], Signal::KILL);
    p.wait_words("m1 has exited: killed by signal 9");
}

#[tokio::test(flavor = "multi_thread")]
async fn filling_ends_when_a_member_exits() {
    let quota = Some(MAINTENANCE_QUOTA);
    let cluster = TestCluster::start(SandboxOptions { members: 1, quota, ..SandboxOptions::default() }).await;
    let pid = cluster.members()[0].pid().unwrap().cast_signed();
    let error = fill_for_maintenance(&cluster, |_, _| send(pid, Signal::KILL)).await.unwrap_err();
    assert!(error.to_string().contains("signal 9"), "{error}");
}
