//! Polls a cluster like the dashboard, and waits for views with a certain state.

use std::sync::Arc;
use std::time::Duration;

use etcdtop::etcd::{ConnectionOptions, Dialer};
use etcdtop::model::{ClusterEvidence, ConnectionFlags, Endpoint, MemberState, VerdictKind};
use etcdtop::poll::{ClusterPoller, PollOptions};
use etcdtop_diagnosis::testing::assess_cluster;

use super::wait_timeout;

pub struct PollWatch {
    poll: ClusterPoller,
}

impl PollWatch {
    pub fn start(access: &ConnectionOptions, endpoints: &[Endpoint]) -> Self {
        Self::start_with(access, endpoints, Some(Duration::from_secs(5)))
    }

    /// Like [`Self::start`], with another scrape interval. `None`: no scrapes.
    pub fn start_with(
        access: &ConnectionOptions,
        endpoints: &[Endpoint],
        metrics_interval: Option<Duration>,
    ) -> Self {
        let dialer = Dialer::new(access.clone(), endpoints).unwrap();
        let options = PollOptions {
            dialer,
            endpoints: endpoints.to_vec(),
            interval: Duration::from_secs(1),
            metrics_interval,
            hung_timeout: etcdtop::poll::HUNG_TIMEOUT,
            known_members: Vec::new(),
            configured_members: Vec::new(),
            local: etcdtop::poll::LocalOptions::default(),
            connection: ConnectionFlags::default(),
        };
        Self { poll: ClusterPoller::start(options) }
    }

    pub const fn poll(&self) -> &ClusterPoller {
        &self.poll
    }

    /// Waits for a view for which `check` returns true. `what` is for the error message.
    pub async fn wait_until(
        &self,
        what: &str,
        check: impl Fn(&ClusterEvidence) -> bool,
    ) -> Arc<ClusterEvidence> {
        let mut views = self.poll.views();
        let result = tokio::time::timeout(wait_timeout(), views.wait_for(|v| check(v))).await;
        let Ok(view) = result else {
            panic!("timed out waiting for {what}; last view: {:#?}", self.poll.views().borrow())
        };
        Arc::clone(&view.unwrap())
    }

    /// Waits for the next `count` views.
    pub async fn next_views(&self, count: usize) -> Vec<Arc<ClusterEvidence>> {
        let mut views = self.poll.views();
        views.mark_unchanged();
        let mut next = Vec::new();
        while next.len() < count {
            tokio::time::timeout(wait_timeout(), views.changed()).await.unwrap().unwrap();
            next.push(Arc::clone(&views.borrow_and_update()));
        }
        next
    }

    pub async fn wait_for_verdict(&self, kind: VerdictKind) -> Arc<ClusterEvidence> {
        self.wait_until(&format!("the verdict {kind:?}"), |v| assess_cluster(v).kind == kind).await
    }

    pub async fn wait_for_state(&self, name: &str, state: MemberState) -> Arc<ClusterEvidence> {
        let has_state = |v: &ClusterEvidence| v.members.iter().any(|m| m.label() == name && m.state == state);
        self.wait_until(&format!("{name} in state {state:?}"), has_state).await
    }
}
