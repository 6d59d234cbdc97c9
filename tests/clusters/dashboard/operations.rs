//! Operations that are started in the dashboard: how a plan is confirmed, and what happens when the terminal is closed,
//! etcdtop is killed or a disk is full.

use std::path::PathBuf;
use std::time::Duration;

use etcdtop::sandbox::SandboxOptions;
use rustix::process::Signal;
use tempfile::TempDir;

use crate::common::fake::{FakeEtcd, FakeReplies};
use crate::common::held_call::HeldCall;
use crate::common::process::{children, is_alive, send, wait_for_process};
use crate::common::proxy::{FaultProxy, ProxyFault, endpoints_of};
use crate::common::pty::{DETECT_PASTES, Pty};
use crate::common::run::{json, program, run_with};
use crate::common::screen::shows;
use crate::common::{clean_command, wait_for};
use crate::support::capacity::reserve_blocking;
use crate::support::cluster::{TestCluster, behind_proxies};
use crate::support::operate::fill;
use crate::support::stalled_defragmentation::StalledDefragmentation;
use crate::support::wrapped_etcd::WrappedEtcd;

/// A cluster, and a directory for the journal and snapshots of etcdtop.
pub struct OperationTest {
    home: TempDir,
    pub cluster: TestCluster,
    pub endpoints: String,
    proxies: Vec<FaultProxy>,
    // Must be the last field, because the others need the runtime while they are dropped.
    runtime: tokio::runtime::Runtime,
}

impl OperationTest {
    pub fn start(spec: SandboxOptions) -> Self {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let cluster = runtime.block_on(TestCluster::start(spec));
        let endpoints = cluster.endpoints_text();
        Self { home: tempfile::tempdir().unwrap(), cluster, endpoints, proxies: Vec::new(), runtime }
    }

    pub fn new() -> Self {
        Self::start(SandboxOptions::default())
    }

    /// Starts three members, each behind its own proxy, with enough data for [`Self::stall_defragmentation`].
    fn behind_proxies() -> Self {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let (cluster, proxies) = runtime.block_on(behind_proxies(SandboxOptions::default()));
        fill(&cluster, 16, 1, 512);
        Self {
            home: tempfile::tempdir().unwrap(),
            cluster,
            endpoints: endpoints_of(&proxies),
            proxies,
            runtime,
        }
    }

    /// Starts one member behind a proxy.
    pub fn behind_a_proxy() -> Self {
        let mut this = Self::start(SandboxOptions { members: 1, ..SandboxOptions::default() });
        let to = this.cluster.members()[0].client.raw().trim_start_matches("http://").to_owned();
        let proxy = this.runtime.block_on(FaultProxy::to(to));
        this.endpoints.clone_from(&proxy.address);
        this.proxies.push(proxy);
        this
    }

    pub fn set_fault(&self, fault: ProxyFault) {
        self.proxies[0].set(fault);
    }

    pub fn env(&self) -> [(&'static str, String); 2] {
        let home = self.home.path().display().to_string();
        [("XDG_STATE_HOME", home.clone()), ("XDG_DATA_HOME", home)]
    }

    pub fn etcdtop(&self) -> Pty {
        let env = self.env();
        let env = env.each_ref().map(|(name, value)| (*name, value.as_str()));
        Pty::with_env(120, 40, &["--endpoints", &self.endpoints], &env)
    }

    /// Runs etcdtop in its own mount namespace, where `directory` is a file system of this size. The shell command `prepare` runs
    /// in the directory before etcdtop starts.
    fn etcdtop_on_a_small_disk(&self, directory: &std::path::Path, size: &str, prepare: &str) -> Pty {
        std::fs::create_dir_all(directory).unwrap();
        let script = format!(
            "cd {0} && mount -t tmpfs -o size={size} none {0} && cd {0} && {{ {prepare}; }} && exec {1} \
                --endpoints {2}",
            directory.display(),
            program().display(),
            self.endpoints
        );
        let env = self.env();
        let env = env.each_ref().map(|(name, value)| (*name, value.as_str()));
        Pty::program(120, 40, "unshare", &["-Urm", "sh", "-c", &script], &env)
    }

    /// Opens the plan of a rolling defragmentation that has no other steps, and types the name. Enter then starts the operation.
    fn open_defragmentation(&self, p: &mut Pty) {
        p.wait_healthy(self.cluster.members().len());
        p.open_plan_for_all_members(" and press enter:");
        p.wait_until("the choice about a snapshot", |s| {
            s.contains("[x] save one first") || s.contains("too little space")
        });
        p.keys("\x1b[A");
        if p.wait("▸ Snapshot").contains("▸ Snapshot   [x]") {
            p.keys(" ");
        }
        p.wait("▸ Snapshot   [ ]");
        if p.screen().contains("  Leader  ") {
            p.keys("\x1b[A");
            p.wait("▸ Leader");
            p.keys("\x1b[D");
            p.wait("‹ stay ›");
        }
        self.type_name(p);
    }

    fn type_name(&self, p: &mut Pty) {
        let name = self.cluster.short_name();
        p.keys(&name);
        p.wait(&format!("press enter: {name}"));
    }

    fn journal(&self) -> String {
        let directory = std::fs::read_dir(self.home.path().join("etcdtop")).into_iter().flatten().flatten();
        let mut journals =
            directory.map(|e| e.path()).filter(|p| p.extension().is_some_and(|e| e == "jsonl"));
        journals.next().map_or_else(String::new, |j| std::fs::read_to_string(j).unwrap())
    }

    /// Returns for each member how often etcd has defragmented it.
    pub fn defragmentations(&self) -> Vec<u64> {
        let counts = (0..self.cluster.members().len()).map(|member| {
            let metrics = self.cluster.metrics(member).unwrap();
            let count = metrics
                .lines()
                .find_map(|line| line.strip_prefix("etcd_disk_backend_defrag_duration_seconds_count "));
            count.unwrap().parse().unwrap()
        });
        counts.collect()
    }

    pub fn snapshots(&self) -> PathBuf {
        self.home.path().join("etcdtop/snapshots")
    }

    pub fn snapshot_files(&self) -> Vec<String> {
        let directory = std::fs::read_dir(self.snapshots()).into_iter().flatten().flatten();
        directory.map(|e| e.file_name().to_string_lossy().into_owned()).collect()
    }

    pub fn has_partial_file(&self, min_size: u64) -> bool {
        std::fs::read_dir(self.snapshots()).into_iter().flatten().flatten().any(|f| {
            f.path().extension().is_some_and(|e| e == "part")
                && f.metadata().is_ok_and(|m| m.len() >= min_size)
        })
    }

    /// Starts a rolling defragmentation, and returns when its first member has created the new file.
    fn stall_defragmentation(&self, p: &mut Pty) -> StalledDefragmentation {
        self.open_defragmentation(p);
        let call = HeldCall::new(&self.proxies, "Defragment");
        p.keys("\r");
        self.runtime.block_on(p.while_running(StalledDefragmentation::from_call(&self.cluster, call)))
    }
}

/// A paste, the key that opened the dialog, and Enter in the new dialog do not confirm a plan.
#[test]
fn plan_is_not_confirmed_by_accident() {
    let _reservation = reserve_blocking(3);
    let state = tempfile::tempdir().unwrap();
    let home = state.path().display().to_string();
    // The journal of a lab is in its temporary directory.
    let env = [("TMPDIR", home.as_str()), DETECT_PASTES];
    // Each wait for a slow member adds a line to the log, which must fit on the screen.
    let etcd = WrappedEtcd::stable();
    let mut p = etcd.pty(120, 80, &["lab", "--load", "light"], &env);
    p.wait("HEALTHY");
    let shown = p.open_plan_for_all_members("[x] save one first");
    assert!(shown.contains("checks passed") && shown.contains("Defragment all members of lab"), "{shown}");
    p.keys("\x1bOP");
    let shown = p.wait("Details of the plan");
    assert!(
        shown.contains("3 of 3 voters healthy")
            && shown.lines().any(|line| line.contains("etcdctl --endpoints=") && line.contains(" defrag")),
        "{shown}"
    );
    p.keys("\x1b");
    p.wait_until("the closed details", |s| !s.contains("Details of the plan") && s.contains("f1 details"));
    // Enter does not start the plan without the name.
    p.keys("\r");
    p.wait_until("the message about the missing name", |s| {
        s.lines().last().is_some_and(|l| l.contains("type lab first"))
    });
    // A paste is text, and so is the key that opened the dialog. Enter does not accept another name.
    p.send("\x1b[200~yes\n\x1b[201~");
    p.keys("D");
    p.keys("\r");
    p.wait_until("the message about the wrong name", |s| {
        s.lines().last().is_some_and(|l| l.contains("the name is not lab"))
    });
    p.keys("\x1b");
    p.wait("cancelled: nothing was changed");
    // A paste that the terminal does not mark is recognised by its speed.
    p.open_plan_for_all_members("[x] save one first");
    p.send("lab\r\r\r");
    p.wait_until("the message about pasted text", |s| {
        s.lines().last().is_some_and(|l| l.contains("this looks like pasted text"))
    });
    assert!(p.screen().contains("f1 details"), "{}", p.screen());
    // The name is there, so a typed Enter starts the plan.
    p.keys("\r");
    p.wait("Operation log");
    p.wait("Rolling defragmentation  done in");
    // The Overview has only the newest lines.
    p.keys("4VV");
    let shown = p.wait("Log  only etcdtop");
    for member in ["m1", "m2", "m3"] {
        assert!(shown.contains(&format!("defragment {member}: done")), "{shown}");
    }
    let lab = std::fs::read_dir(state.path()).unwrap().flatten().map(|e| e.path());
    let lab = lab.filter(|p| p.join("lock").exists()).collect::<Vec<_>>();
    let journal =
        std::fs::read_dir(etcdtop::lab::state_directory(&lab[0])).unwrap().flatten().map(|e| e.path());
    let journal = journal.filter(|p| p.extension().is_some_and(|e| e == "jsonl")).collect::<Vec<_>>();
    assert_eq!(
        std::fs::read_to_string(&journal[0]).unwrap().lines().count(),
        if shown.contains("leader moved") { 17 } else { 14 },
        "the plan, the outcome, and three lines each for the snapshot, a move and three members"
    );
    p.keys("q");
    assert!(p.exit().success() && p.is_restored());
}

#[test]
fn read_only_mode_refuses_changes_and_names_the_setting() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let fake = runtime.block_on(FakeEtcd::start(FakeReplies::single_member()));
    let mut p = Pty::etcdtop(120, 40, &["--endpoints", &fake.address, "--read-only"]);
    let shown = p.wait("HEALTHY");
    assert!(shown.contains("VIEW ONLY"), "{shown}");
    for key in ["c", "d", "D", "a", "L", "R"] {
        p.keys(key);
        p.wait("read-only: changes are not allowed");
        // Replace the message with another one, so that the test does not find the old message for the next key.
        p.keys(":mouse\r");
        p.wait("mouse o");
    }
    // A snapshot is allowed, because it does not change the cluster.
    p.keys("s");
    p.wait("Save a snapshot of etcd-");
    p.keys("\x1b");
    p.wait("cancelled: nothing was changed");
    p.keys("q");
    assert!(p.exit().success());
}

/// etcdtop finishes the running step, writes it to the journal, and exits.
#[test]
#[ignore = "make test-all: script"]
fn closed_terminal_ends_operation_after_the_step() {
    let test = OperationTest::behind_proxies();
    let env = test.env();
    let env = env.each_ref().map(|(name, value)| (*name, value.as_str()));
    let mut p = Pty::behind_script(120, 40, &["--endpoints", &test.endpoints], &env);
    let stalled = test.stall_defragmentation(&mut p);
    let etcdtop = children(p.pid())[0];
    send(p.pid(), Signal::KILL);
    p.exit();
    // It starts this thread for its last line, after it has told the operation to stop.
    wait_for_process(etcdtop, "etcdtop to notice the closed terminal", || {
        let mut threads = std::fs::read_dir(format!("/proc/{etcdtop}/task")).ok()?.flatten();
        threads.find(|t| std::fs::read_to_string(t.path().join("comm")).is_ok_and(|name| name == "output\n"))
    });
    drop(stalled);
    wait_for("etcdtop to exit", || (!is_alive(etcdtop)).then_some(()));
    let journal = test.journal();
    assert_eq!(
        ["\"step_started\"", "\"step_ended\""].map(|event| journal.matches(event).count()),
        [1, 1],
        "{journal}"
    );
    let last = journal.lines().last().unwrap();
    assert!(last.contains("\"ended\"") && last.contains("\"stopped\""), "{journal}");
}

#[test]
#[ignore = "make test-all: slow"]
fn quit_right_after_confirmation_does_not_drop_the_plan() {
    let test = OperationTest::behind_a_proxy();
    let mut p = test.etcdtop();
    let open = |p: &mut Pty| {
        test.open_defragmentation(p);
        test.set_fault(ProxyFault::Delay(Duration::from_millis(300)));
    };
    open(&mut p);
    p.send("\rq");
    p.wait("any other key: stay");
    test.set_fault(ProxyFault::Pass);
    p.keys("w");
    assert!(p.exit().success());
    assert!(test.journal().lines().last().unwrap().contains("\"outcome\":\"done\""), "{}", test.journal());
    // After a signal no step starts, and the journal says so.
    let mut p = test.etcdtop();
    open(&mut p);
    p.keys("\r");
    p.wait("Operation log");
    send(p.pid(), Signal::TERM);
    assert_eq!(p.exit().exit_code(), 143);
    let journal = test.journal();
    assert!(
        journal.lines().last().unwrap().contains("\"ended\"") && journal.matches("confirmed").count() >= 2,
        "{journal}"
    );
}

/// etcdtop cannot write to the terminal, but a signal still ends the operation before the first step.
#[test]
fn blocked_terminal_does_not_keep_operation_from_ending() {
    let test = OperationTest::new();
    let mut p = test.etcdtop();
    test.open_defragmentation(&mut p);
    let follower = test.cluster.follower();
    p.key_after_fault("\r", || test.cluster.suspend(follower).unwrap());
    p.wait("waiting: ");
    p.block_output();
    send(p.pid(), Signal::TERM);
    assert_eq!(p.exit().exit_code(), 143);
    test.cluster.resume(follower).unwrap();
    let journal = test.journal();
    assert!(
        journal.lines().last().unwrap().contains("\"stopped\"") && !journal.contains("step_started"),
        "{journal}"
    );
    // With this cause, the user can resume the plan.
    assert!(journal.contains("\"confirmed\""), "{journal}");
    assert!(journal.lines().last().unwrap().contains(r#""cause":"program_ends""#), "{journal}");
}

/// The running step finishes and is written to the journal. No other step starts.
#[test]
#[ignore = "make test-guards: slow"]
fn signal_during_a_step_ends_operation_after_it() {
    let test = OperationTest::behind_proxies();
    for signal in [Signal::TERM, Signal::HUP] {
        let mut p = test.etcdtop();
        let stalled = test.stall_defragmentation(&mut p);
        send(p.pid(), signal);
        p.wait("its current step is finished first");
        drop(stalled);
        p.exit();
        let journal = test.journal();
        let started = journal.matches("\"step_started\"").count();
        assert_eq!(journal.matches("\"step_ended\"").count(), started, "{journal}");
        let lines: Vec<_> = journal.lines().collect();
        assert!(lines[lines.len() - 1].contains("\"stopped\""), "{journal}");
        assert!(lines[lines.len() - 2].contains("\"outcome\":\"done\""), "{journal}");
    }
}

/// etcdtop is killed before the first step. At its next start it reports that, and a new operation can run.
#[test]
#[ignore = "make test-all: slow"]
fn killed_operation_is_shown_and_does_not_block_the_next() {
    let test = OperationTest::new();
    let follower = test.cluster.follower();
    let mut p = test.etcdtop();
    test.open_defragmentation(&mut p);
    p.key_after_fault("\r", || test.cluster.suspend(follower).unwrap());
    p.wait("waiting: ");
    send(p.pid(), Signal::KILL);
    p.exit();
    test.cluster.resume(follower).unwrap();
    let lock = test.cluster.etcdctl(&["get", "etcdtop/lock", "--print-value-only"]);
    assert!(lock.contains("Rolling defragmentation"), "the cluster lock stays until it expires: {lock:?}");
    let mut next = test.etcdtop();
    next.wait("was interrupted after");
    test.open_defragmentation(&mut next);
    next.keys("\r");
    next.wait_until("the end of the operation", |s| s.contains("Rolling defragmentation  done in"));
    next.wait_until("no finding about the interrupted operation", |s| !shows(s, "was interrupted"));
    next.keys("q");
    assert!(next.exit().success());
}

/// The member finishes its defragmentation. After the next start, the user resumes the operation with the other members.
#[test]
fn operation_killed_during_a_step_is_resumed() {
    let test = OperationTest::behind_proxies();
    let mut p = test.etcdtop();
    let stalled = test.stall_defragmentation(&mut p);
    send(p.pid(), Signal::KILL);
    p.exit();
    drop(stalled);
    let mut next = test.etcdtop();
    next.wait_words("was interrupted in step");
    next.wait("o resume");
    next.wait_healthy(3);
    next.open_plan("o", "[x] save one first");
    test.type_name(&mut next);
    next.keys("\r");
    next.wait_until("the end of the operation", |s| {
        s.contains("  done in") && s.to_lowercase().contains("defragmentation")
    });
    next.wait_until("no finding about the interrupted operation", |s| !shows(s, "was interrupted"));
    assert!(test.journal().contains("\"continues\":\"2"), "{}", test.journal());
    next.keys("q");
    assert!(next.exit().success());
}

#[test]
fn stopped_defragmentation_is_resumed_and_no_member_stalls_twice() {
    let test = OperationTest::behind_proxies();
    let mut p = test.etcdtop();
    let stalled = test.stall_defragmentation(&mut p);
    p.keys("x");
    p.wait("stops after");
    drop(stalled);
    p.wait_words("o resumes it");
    assert_eq!(test.defragmentations().iter().sum::<u64>(), 1);
    p.open_plan("o", " and press enter:");
    test.type_name(&mut p);
    p.keys("\r");
    p.wait("  done in");
    assert_eq!(test.defragmentations(), [1; 3]);
}

/// The command of `diagnose` does the rest, and stalls no member twice.
#[test]
fn diagnose_prints_the_command_that_resumes_after_a_lost_terminal() {
    let test = OperationTest::behind_proxies();
    let mut p = test.etcdtop();
    let stalled = test.stall_defragmentation(&mut p);
    send(p.pid(), Signal::HUP);
    p.wait("its current step is finished first");
    drop(stalled);
    p.exit();
    let env = test.env();
    let env = env.each_ref().map(|(name, value)| (*name, value.as_str()));
    let diagnose =
        |format| run_with(&["diagnose", "--for=0s", "--endpoints", &test.endpoints, "-o", format], &env);
    let command = || {
        let report = json(&diagnose("json"));
        let finding = report["findings"].as_array().unwrap().iter().find(|f| f["name"] == "interrupted")?;
        Some(finding["command"].as_str().unwrap().to_owned())
    };
    let resume = command().unwrap();
    assert!(diagnose("table").out.contains(&resume), "{resume}");
    let args: Vec<_> = resume.split(' ').skip(1).chain(["--yes"]).collect();
    let resumed = run_with(&args, &env);
    assert!(resumed.code == 0 && !resumed.err.contains("was interrupted"), "{}", resumed.all());
    assert_eq!(test.journal().matches("\"step_started\"").count(), 3, "{}", test.journal());
    assert_eq!(command(), None);
}

/// After a suspension, etcdtop completes the snapshot. After a kill, a partial file is left, which the next start removes.
#[test]
#[ignore = "make test-all: slow"]
fn snapshot_survives_suspension_and_is_resumed_after_kill() {
    let test = OperationTest::behind_a_proxy();
    fill(&test.cluster, 16, 1, 512);
    let mut p = test.etcdtop();
    p.wait_healthy(1);
    test.set_fault(ProxyFault::Delay(Duration::from_millis(20)));
    let start = |p: &mut Pty, key: &str| {
        p.open_plan(key, " passed");
        p.keys("\r");
        p.wait_for("a partial file", || test.has_partial_file(1 << 20).then_some(()));
    };
    start(&mut p, "s");
    send(p.pid(), Signal::STOP);
    std::thread::sleep(Duration::from_secs(3));
    send(p.pid(), Signal::CONT);
    p.wait_until("the end of the operation", |s| s.contains("  done in"));
    assert_eq!(test.snapshot_files().len(), 2, "{:?}", test.snapshot_files());
    start(&mut p, "s");
    send(p.pid(), Signal::KILL);
    p.exit();
    assert!(test.has_partial_file(0), "{:?}", test.snapshot_files());
    let mut next = test.etcdtop();
    next.wait_words("was interrupted in step 1 of 1, save a snapshot");
    next.wait_for("the removal of the partial file", || (!test.has_partial_file(0)).then_some(()));
    test.set_fault(ProxyFault::Pass);
    next.open_plan("o", " passed");
    next.keys("\r");
    next.wait_until("the end of the operation", |s| s.contains("  done in"));
    assert_eq!(test.snapshot_files().len(), 4, "{:?}", test.snapshot_files());
    next.keys("q");
    assert!(next.exit().success());
}

#[test]
#[ignore = "make test-guards: user namespaces"]
fn full_disk_fails_the_snapshot_and_leaves_no_file() {
    let test = OperationTest::behind_a_proxy();
    fill(&test.cluster, 16, 1, 512);
    // Another process fills the disk as soon as the partial file exists.
    let fill_disk = "(until ls *.part; do sleep 0.02; done; fallocate -l 300m junk) >/dev/null 2>&1 & true";
    // Without the list of locks, etcdtop must assume that etcd uses this disk.
    let script = format!("mount --bind /dev/null /proc/locks; {fill_disk}");
    let mut p = test.etcdtop_on_a_small_disk(&test.snapshots(), "400m", &script);
    p.wait_healthy(1);
    test.set_fault(ProxyFault::Delay(Duration::from_millis(20)));
    p.open_plan("s", " passed");
    p.keys("\r");
    p.wait_words("128 MiB must stay free");
    let directory = PathBuf::from(format!("/proc/{}/root{}", p.pid(), test.snapshots().display()));
    let left: Vec<_> = std::fs::read_dir(directory).unwrap().flatten().map(|e| e.file_name()).collect();
    assert_eq!(left, ["junk"], "a file of the snapshot is left");
    assert!(test.journal().lines().last().unwrap().contains("failed"), "{}", test.journal());
    test.set_fault(ProxyFault::Pass);
    // The operation may still write its outcome. Then `q` asks first, and `w` waits for the end.
    p.keys("qw");
    assert!(p.exit().success());
}

#[test]
#[ignore = "make test-all: user namespaces"]
fn defragmentation_runs_while_the_disk_of_the_journal_is_full() {
    let test = OperationTest::new();
    let journals = test.home.path().join("etcdtop");
    let mut p =
        test.etcdtop_on_a_small_disk(&journals, "64k", "head -c 1m /dev/zero > junk 2>/dev/null; true");
    test.open_defragmentation(&mut p);
    p.keys("\r");
    p.wait_words("done in");
    p.wait_words("cannot be written: No space left on device");
    p.keys("qw");
    assert!(p.exit().success());
    let is_defragmented = ["m1", "m2", "m3"].iter().any(|m| {
        let log = std::fs::read_to_string(test.cluster.directory().join(format!("{m}.log"))).unwrap();
        log.contains("defragment")
    });
    assert!(is_defragmented, "no member was defragmented");
}

#[test]
#[ignore = "make test-all: user namespaces"]
fn job_prints_one_event_for_a_full_disk_under_the_journal() {
    let test = OperationTest::start(SandboxOptions { members: 1, ..SandboxOptions::default() });
    let script = r#"mount -t tmpfs -o size=64k,mode=700 none "$XDG_STATE_HOME" || exit
        head -c 1m /dev/zero > "$XDG_STATE_HOME/junk"
        exec "$0" --endpoints "$1" defrag --yes -o jsonl"#;
    let mut job = clean_command("unshare");
    job.args(["-Urm", "sh", "-c", script]).arg(program()).arg(&test.endpoints).envs(test.env());
    let output = job.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let events = String::from_utf8(output.stdout).unwrap();
    let failures: Vec<_> = events.lines().filter(|event| event.contains(r#""journal_failed""#)).collect();
    assert!(matches!(failures[..], [event] if event.contains("No space left on device")), "{events}");
}

#[test]
fn result_of_a_compaction_has_the_freed_size_and_the_snapshot() {
    let test = OperationTest::start(SandboxOptions { members: 1, ..SandboxOptions::default() });
    fill(&test.cluster, 1, 40, 100);
    let mut p = test.etcdtop();
    p.wait_healthy(1);
    p.open_plan("c", "[x] save one first");
    p.keys(&test.cluster.short_name());
    p.keys("\r");
    p.wait_words("MiB in each db");
    p.wait_words(&format!("in {}/", test.snapshots().display()));
}
