//! Brings about each state of `common/tables/states.rs`. The dashboard must show its verdict and its advice.
//! With `RECORD_STATES=1`, the test also stores what the dashboard has read. `tools/scripts/record-states` sets that.

use etcd_client::{AlarmAction, AlarmType, Client};
use etcdtop::model::{Bytes, VerdictKind};
use etcdtop::sandbox::SandboxOptions;
use rustix::process::Signal;
use tempfile::TempDir;

use crate::common::process::send;
use crate::common::pty::Pty;
use crate::common::run::run;
use crate::common::tables::states::{ClusterState, ExtraFault, MemberByRole, START, STATES};
use crate::common::wait_for;
use crate::support::cluster::{TestCluster, test_each_version};
use crate::support::operate::fill;

/// A cluster for all states. The test causes the faults of a state and repairs them again.
struct BrokenCluster {
    cluster: TestCluster,
    home: TempDir,
}

impl BrokenCluster {
    async fn start(version: &str) -> Self {
        let spec = SandboxOptions {
            version: Some(version.into()),
            quota: Some(Bytes(16 << 20)),
            ..SandboxOptions::default()
        };
        Self { cluster: TestCluster::start(spec).await, home: tempfile::tempdir().unwrap() }
    }

    async fn check_state(&mut self, state: &ClusterState, version: &str) {
        // Each state has a new dashboard, which does not know the previous state.
        let env = ["XDG_STATE_HOME", "XDG_DATA_HOME"].map(|name| (name, self.home.path().to_str().unwrap()));
        let recording = self.home.path().join(state.name);
        let args = ["--endpoints", &self.cluster.endpoints_text(), "--record", recording.to_str().unwrap()];
        // Only the list of all findings has the steps of a note.
        let is_note = state.kind == VerdictKind::Healthy;
        let rows = if is_note { 100 } else { 24 };
        let mut screen = Pty::with_env(80, rows, &args, &env);
        screen.wait_healthy(3);
        if state.advice == START {
            // The log of a member can be found only while it runs.
            screen.keys("4/elected\r");
            for name in ["m1", "m2", "m3"] {
                screen.wait(&format!("{name} elected leader"));
            }
            screen.keys("\x1b1");
        }
        let leader = self.cluster.leader();
        let index = |member: &MemberByRole| (leader + *member as usize) % 3;
        match state.extra_fault {
            ExtraFault::None => {}
            ExtraFault::Full => fill(&self.cluster, 3, 40, 512),
            ExtraFault::Corrupt => {
                let mut client = Client::connect([self.cluster.endpoints()[0].raw()], None).await.unwrap();
                client.alarm(AlarmAction::Activate, AlarmType::Corrupt, None).await.unwrap();
            }
            ExtraFault::Added { learner } => {
                let mut args = vec!["member", "add", "m4", "--peer-urls=http://127.0.0.1:9"];
                args.extend(learner.then_some("--learner"));
                // etcd accepts a new member only when its members have been connected for some time.
                wait_for("etcd to accept a new member", || self.cluster.try_etcdctl(&args).ok());
            }
        }
        state.suspended.iter().for_each(|member| self.cluster.suspend(index(member)).unwrap());
        state.killed.iter().for_each(|member| self.cluster.kill(index(member)));
        screen.wait_words(state.verdict);
        if is_note {
            screen.keys("e");
        }
        screen.wait_words(state.advice);
        if state.advice == START {
            screen.wait(&format!("{START}   e: details"));
            screen.wait_words("4 log");
        }
        send(screen.pid(), Signal::TERM);
        screen.exit();
        if std::env::var_os("RECORD_STATES").is_some() {
            std::fs::write(state.recording(version), std::fs::read(recording).unwrap()).unwrap();
        }
        state.suspended.iter().for_each(|member| self.cluster.resume(index(member)).unwrap());
        state.killed.iter().for_each(|member| self.cluster.restart(index(member)).unwrap());
        self.repair(state.extra_fault);
    }

    /// Repairs the extra fault, with etcdtop if it has a command for it.
    fn repair(&self, extra_fault: ExtraFault) {
        let endpoints = self.cluster.endpoints_text();
        let etcdtop = |args: &[&str]| {
            let output = run(&[args, &["--yes", "--endpoints", &endpoints]].concat());
            assert_eq!(output.code, 0, "{}", output.all());
        };
        match extra_fault {
            ExtraFault::None => {}
            ExtraFault::Full => etcdtop(&["recover", "nospace", "--no-snapshot", "--keep", "10"]),
            ExtraFault::Corrupt => drop(self.cluster.etcdctl(&["alarm", "disarm"])),
            ExtraFault::Added { .. } => {
                let added = wait_for("the member list", || {
                    let list = self.cluster.try_etcdctl(&["member", "list"]).ok()?;
                    let line = list.lines().find(|line| line.contains("127.0.0.1:9"))?;
                    line.split(',').next().map(str::to_owned)
                });
                wait_for("the removal of the member", || {
                    self.cluster.try_etcdctl(&["member", "remove", &added]).ok()
                });
            }
        }
    }
}

async fn check_all_states(version: &str) {
    let mut cluster = BrokenCluster::start(version).await;
    // After several kills, a warning about them comes before notes and other warnings for minutes.
    let (mild, others): (Vec<_>, Vec<_>) = STATES.iter().partition(|state| {
        let is_only_added = matches!(state.extra_fault, ExtraFault::Added { .. }) && state.killed.is_empty();
        is_only_added || state.kind == VerdictKind::Healthy
    });
    for state in mild.into_iter().chain(others) {
        eprintln!("{version}: {}", state.description);
        cluster.check_state(state, version).await;
    }
}

test_each_version!(each_state_is_shown, check_all_states, slow);
