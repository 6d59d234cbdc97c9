//! The hosts of a cluster, and the checks. Both use only etcd's own API, and never what etcdtop reports.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use etcd_client::{AlarmAction, AlarmOptions, AlarmType, Client, GetOptions, Member};
use etcdtop::sandbox::SandboxOptions;
use futures_util::future::join_all;
use itertools::Itertools;
use tokio::time::{sleep, timeout};

use super::Fault;
use super::writers::Writers;
use crate::common::job::JobHost;
use crate::common::{wait_for_async, wait_timeout};
use crate::support::cluster::{TestCluster, fast_election_args};

/// A call that times out proves nothing, and is repeated.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Without this, etcd itself would refuse some changes that cost the quorum, and hide a mistake of etcdtop.
const NO_CHECK_BY_ETCD: (&str, &str) = ("--strict-reconfig-check", "false");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HostState {
    Running,
    Hung,
    Stopped,
    /// Its member was removed, or is not added yet.
    Unused,
}

#[derive(Debug)]
pub struct MemberHost {
    state: HostState,
    /// `None` until the member was seen in the member list.
    pub id: Option<u64>,
    pub peer_url: String,
    is_voter: bool,
    is_unstarted: bool,
}

/// The member list of a member that has just answered a linearizable read.
struct Answer {
    index: usize,
    cluster_id: u64,
    members: Vec<Member>,
}

pub struct Site {
    pub writers: Writers,
    pub cluster: TestCluster,
    pub job: JobHost,
    /// In the order of the members of `cluster`.
    pub hosts: Vec<MemberHost>,
    /// A check fails if members that run do not answer within this time.
    pub timeout: Duration,
    cluster_id: Option<u64>,
}

impl Site {
    pub async fn start() -> Self {
        let mut extra_args = fast_election_args();
        extra_args.push(format!("{}={}", NO_CHECK_BY_ETCD.0, NO_CHECK_BY_ETCD.1));
        let cluster = TestCluster::start(SandboxOptions { extra_args, ..SandboxOptions::default() }).await;
        let (writers, job, timeout) = (Writers::default(), JobHost::new(""), wait_timeout());
        let mut site = Self { writers, cluster, job, hosts: Vec::new(), timeout, cluster_id: None };
        (0..3).for_each(|_| site.track_next_host(HostState::Running));
        site.check_members().await.unwrap();
        wait_for_async("the first write", || (site.writers.count() > 0).then_some(())).await;
        site
    }

    fn track_next_host(&mut self, state: HostState) {
        let member = &self.cluster.members()[self.hosts.len()];
        let peer_url = member.peer_url.clone();
        self.hosts.push(MemberHost { state, id: None, peer_url, is_voter: false, is_unstarted: false });
        self.writers.add(member.client.raw().into());
    }

    /// Returns the index of a host for a new member.
    pub fn add_host(&mut self) -> usize {
        let index = self.cluster.add_member_slot().unwrap();
        for (flag, value) in [NO_CHECK_BY_ETCD, ("--unsafe-no-fsync", "true")] {
            self.cluster.set_flag(index, flag, value);
        }
        self.track_next_host(HostState::Unused);
        index
    }

    pub fn name(&self, index: usize) -> String {
        self.cluster.members()[index].name.clone()
    }

    pub fn data_directory(&self, index: usize) -> String {
        self.cluster.directory().join(self.name(index)).display().to_string()
    }

    pub fn url(&self, index: usize) -> &str {
        self.cluster.members()[index].client.raw()
    }

    fn select(&self, is_wanted: impl Fn(&MemberHost) -> bool) -> Vec<usize> {
        self.hosts.iter().positions(is_wanted).collect()
    }

    pub fn voters(&self) -> Vec<usize> {
        self.select(|host| host.is_voter)
    }

    pub fn voter(&self, number: usize) -> usize {
        self.voters()[number % self.voters().len()]
    }

    /// Returns `None` if no running member says that it is the leader.
    pub async fn leader(&self) -> Option<usize> {
        for index in self.select(|host| host.state == HostState::Running) {
            let mut client = Client::connect([self.url(index)], None).await.unwrap();
            if let Ok(Ok(status)) = timeout(CALL_TIMEOUT, client.status()).await
                && self.hosts[index].id == Some(status.leader())
            {
                return Some(index);
            }
        }
        None
    }

    pub fn endpoints(&self) -> String {
        self.voters().into_iter().map(|index| self.url(index)).join(",")
    }

    /// Returns a value of `--initial-cluster`.
    pub fn peers(&self, indices: &[usize]) -> String {
        indices.iter().map(|index| format!("{}={}", self.name(*index), self.hosts[*index].peer_url)).join(",")
    }

    pub fn stop(&mut self, index: usize) {
        self.cluster.kill(index);
        self.hosts[index].state = HostState::Stopped;
    }

    /// All voters must run. With fewer than three, nothing happens: the fault alone would cost the quorum.
    pub fn inject(&mut self, (fault, number): (Fault, usize)) {
        let index = self.voter(number);
        match fault {
            _ if self.voters().len() < 3 => {}
            Fault::Kill => self.stop(index),
            Fault::Hang => {
                self.cluster.suspend(index).unwrap();
                self.hosts[index].state = HostState::Hung;
            }
        }
    }

    /// A call that fails is not repeated, because no check depends on the alarm.
    pub async fn set_nospace(&self, action: AlarmAction, member: u64) {
        let mut options = AlarmOptions::new();
        options.with_member(member);
        let mut client = Client::connect([self.url(self.voter(0))], None).await.unwrap();
        let _ = timeout(CALL_TIMEOUT, client.alarm(action, AlarmType::Nospace, Some(options))).await;
    }

    fn start_member(&mut self, index: usize) {
        if self.hosts[index].is_unstarted {
            let peers = self.peers(&self.select(|host| host.state != HostState::Unused));
            self.cluster.join(index, &peers).unwrap();
        } else {
            self.cluster.restart(index).unwrap();
        }
        self.hosts[index].state = HostState::Running;
    }

    /// Ends all faults, and starts each member of the member list.
    pub fn repair(&mut self) {
        for index in 0..self.hosts.len() {
            match self.hosts[index].state {
                HostState::Stopped => self.start_member(index),
                HostState::Hung => {
                    self.cluster.resume(index).unwrap();
                    self.hosts[index].state = HostState::Running;
                }
                HostState::Running | HostState::Unused => {}
            }
        }
    }

    /// Stops all members. Their next start makes a new cluster, without the writes after `revision`.
    pub fn stop_for_restore(&mut self, revision: i64) {
        self.writers.restored.insert(self.cluster_id.take().unwrap(), revision);
        for index in 0..self.hosts.len() {
            self.stop(index);
            let host = &mut self.hosts[index];
            if host.is_voter {
                host.id = None;
            } else {
                host.state = HostState::Unused;
            }
        }
    }

    async fn ask(&self, index: usize, limit: Duration) -> Option<Answer> {
        let calls = async {
            let mut client = Client::connect([self.url(index)], None).await.ok()?;
            client.get("any", None).await.ok()?;
            let list = client.member_list().await.ok()?;
            Some(Answer { index, cluster_id: list.header()?.cluster_id(), members: list.members().to_vec() })
        };
        timeout(limit, Box::pin(calls)).await.ok()?
    }

    /// Stops each member that was removed, or whose peer URL has changed. Returns whether one of them was running.
    fn follow_member_list(&mut self, members: &[Member]) -> bool {
        let running = |site: &Self| site.select(|host| host.state == HostState::Running).len();
        let before = running(self);
        for m in members {
            let url = &m.peer_urls()[0];
            let by_id = self.hosts.iter().position(|host| host.id == Some(m.id()));
            let index = by_id.or_else(|| self.hosts.iter().position(|host| host.peer_url == *url)).unwrap();
            let host = &self.hosts[index];
            if host.state == HostState::Unused || host.id.is_some_and(|id| id != m.id()) {
                self.stop(index);
                self.cluster.delete_data(index).unwrap();
            } else if host.peer_url != *url {
                self.stop(index);
                self.cluster.set_flag(index, "--listen-peer-urls", url);
                self.cluster.set_flag(index, "--initial-advertise-peer-urls", url);
            }
            let (state, is_voter, is_unstarted) =
                (self.hosts[index].state, !m.is_learner(), m.name().is_empty());
            self.hosts[index] =
                MemberHost { state, id: Some(m.id()), peer_url: url.clone(), is_voter, is_unstarted };
        }
        for index in self.select(|host| members.iter().all(|m| host.id != Some(m.id()))) {
            self.cluster.kill(index);
            self.hosts[index].state = HostState::Unused;
            self.hosts[index].is_voter = false;
        }
        running(self) < before
    }

    /// Returns a member that has answered although another answer does not know it, or that has another cluster id.
    fn find_outsider(&mut self, answers: &[Answer]) -> Option<usize> {
        let cluster_id = *self.cluster_id.get_or_insert(answers.first()?.cluster_id);
        let is_unknown_to = |id: u64, other: &Answer| other.members.iter().all(|m| m.id() != id);
        let is_outsider = |answer: &&Answer| {
            let id = self.hosts[answer.index].id;
            // No plan removes two members. The members of the old cluster exit when such a member tells them so.
            let missing =
                self.hosts.iter().filter(|h| h.is_voter && h.id.is_some_and(|id| is_unknown_to(id, answer)));
            answer.cluster_id != cluster_id
                || missing.count() > 1
                || id.is_some_and(|id| answers.iter().any(|a| is_unknown_to(id, a)))
        };
        answers.iter().find(is_outsider).map(|answer| answer.index)
    }

    /// Waits until a member answers a linearizable read, or with `needs_all` until each running voter does.
    async fn wait_for_answers(&mut self, needs_all: bool) -> Result<(), String> {
        let (deadline, mut last_outsider) = (Instant::now() + self.timeout, None);
        let mut limit = Duration::ZERO;
        loop {
            // A member that was removed lets each call time out, so the first round is short.
            limit = (limit + Duration::from_millis(500)).min(CALL_TIMEOUT);
            let running = self.select(|host| host.state == HostState::Running);
            let answers = join_all(running.iter().map(|index| self.ask(*index, limit))).await;
            let answers = answers.into_iter().flatten().collect_vec();
            // A member can answer once while it is being removed, but not twice.
            let outsider = self.find_outsider(&answers);
            if outsider.is_some() && outsider == std::mem::replace(&mut last_outsider, outsider) {
                let lists = answers.iter().map(|a| (self.name(a.index), a.cluster_id, a.members.len()));
                return Err(format!(
                    "a second cluster answers; name, id and size: {:?}",
                    lists.collect_vec()
                ));
            }
            if let Some(answer) = answers.first()
                && outsider.is_none()
                && !self.follow_member_list(&answer.members)
                && (!needs_all || self.voters().iter().all(|index| answers.iter().any(|a| a.index == *index)))
            {
                return Ok(());
            }
            if Instant::now() > deadline {
                let harm = if answers.is_empty() { "the quorum is lost" } else { "a voter does not answer" };
                let logs = running.iter().map(|index| self.cluster.log_end(*index)).join("\n\n");
                return Err(format!("{harm}: {:#?}\n{logs}", self.hosts));
            }
            // A service manager does this too. A new member exits if no other member responds in time.
            for index in self.select(|host| host.state == HostState::Running) {
                if !self.cluster.is_running(index) {
                    self.start_member(index);
                }
            }
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Checks that the members that run are a quorum. It repairs no fault.
    pub async fn check_quorum(&mut self) -> Result<(), String> {
        self.wait_for_answers(false).await?;
        // A member that has exited is started by the next repair.
        for index in self.select(|host| host.state == HostState::Running) {
            if !self.cluster.is_running(index) {
                self.stop(index);
            }
        }
        Ok(())
    }

    /// Checks that all voters answer, as members of one cluster. No fault may be left.
    pub async fn check_members(&mut self) -> Result<(), String> {
        self.wait_for_answers(true).await?;
        self.writers.check_one_history(self.cluster_id.unwrap())
    }

    /// Checks that each voter has each write that no plan has given up. No fault may be left.
    pub async fn check_writes(&self) -> Result<(), String> {
        let (expected, deadline) = (self.writers.expected(), Instant::now() + self.timeout);
        for index in self.voters() {
            let mut client = Client::connect([self.url(index)], None).await.unwrap();
            let all = loop {
                let options = GetOptions::new().with_all_keys().with_keys_only();
                match timeout(CALL_TIMEOUT, client.get("", Some(options))).await {
                    Ok(Ok(all)) => break all,
                    failed if Instant::now() > deadline => return Err(format!("no keys: {failed:?}")),
                    _ => sleep(Duration::from_millis(50)).await,
                }
            };
            let keys: HashSet<_> = all.kvs().iter().map(etcd_client::KeyValue::key).collect();
            if let Some(write) = expected.iter().find(|write| !keys.contains(write.key.as_bytes())) {
                return Err(format!("{} lacks the acknowledged write {write:?}", self.name(index)));
            }
        }
        Ok(())
    }
}
