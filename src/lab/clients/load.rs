//! Clients that write, so that the lab has something to show.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use tokio::sync::Mutex;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use crate::etcd::lab_client::LIMIT;
use crate::etcd::{Connection, Dialer, EtcdError, Permit};
use crate::kubernetes::sample_object;
use crate::model::{Bytes, Endpoint, Revision};
use crate::os::task::TaskGroup;
use crate::sandbox::Sandbox;

/// What the clients of a [`Load`] write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum LoadKind {
    #[default]
    None,
    Light,
    // Like a small Kubernetes control plane: pods and configuration that change, leases that are renewed,
    // events that come and go, and regular compactions.
    Kubernetes,
    // The same few keys again and again, with values of this size.
    #[value(skip)]
    Steady {
        size: Bytes,
        per_second: u32,
    },
    // A Kubernetes operator that updates its own object.
    #[value(skip)]
    Operator {
        name: &'static str,
        is_hot: bool,
    },
}

/// The clients stop when this value is dropped.
#[derive(Debug, Default)]
pub struct Load {
    pub(crate) kind: LoadKind,
    _tasks: TaskGroup,
}

/// The API server compacts every five minutes. Here it happens more often, so that the user sees it.
const COMPACT_INTERVAL: Duration = Duration::from_secs(30);

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

impl Load {
    /// The load goes on when members stop or the quorum is lost.
    pub fn start(cluster: &Sandbox, kind: LoadKind) -> Self {
        Self::with_compact_interval(cluster, kind, COMPACT_INTERVAL)
    }

    pub(crate) fn with_compact_interval(
        cluster: &Sandbox,
        kind: LoadKind,
        compact_interval: Duration,
    ) -> Self {
        let per_second = match kind {
            LoadKind::None => return Self::default(),
            LoadKind::Light | LoadKind::Operator { is_hot: false, .. } => 1,
            LoadKind::Kubernetes | LoadKind::Operator { is_hot: true, .. } => 30,
            LoadKind::Steady { per_second, .. } => per_second,
        };
        // Each API server uses its own member, so the others go on while one member stalls.
        let clients = if kind == LoadKind::Kubernetes {
            cluster.endpoints().into_iter().map(|endpoint| vec![endpoint]).collect()
        } else {
            vec![cluster.endpoints()]
        };
        let write_interval = Duration::from_secs(1) * u32::try_from(clients.len()).unwrap_or(1) / per_second;
        let keys = Arc::new(Mutex::new(KeyGenerator::new(kind, compact_interval)));
        let tasks = clients.into_iter().map(|endpoints| {
            write_keys(cluster.dialer().clone(), endpoints, write_interval, Arc::clone(&keys))
        });
        Self { kind, _tasks: tasks.collect() }
    }
}

async fn write_keys(
    dialer: Dialer,
    endpoints: Vec<Endpoint>,
    write_interval: Duration,
    keys: Arc<Mutex<KeyGenerator>>,
) {
    let mut ticks = interval(write_interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // After an error, the next member is used.
    for endpoint in endpoints.iter().cycle() {
        if let Ok(connection) = dialer.connect(endpoint).await {
            loop {
                ticks.tick().await;
                if write_next_key(&connection, &keys).await.is_err() {
                    break;
                }
            }
        }
        // Without space or quorum, hundreds of refused puts per second would not be realistic.
        sleep(RETRY_INTERVAL).await;
    }
}

/// Holds the lock during no call, because the other clients must not wait for this member.
async fn write_next_key(connection: &Connection, keys: &Mutex<KeyGenerator>) -> Result<(), EtcdError> {
    let (key, value, expired_key) = keys.lock().await.next_write();
    let revision = connection.put(&permit(), &key, &value).await?;
    if let Some(key) = expired_key {
        connection.delete(&permit(), &key).await?;
    }
    let compaction = keys.lock().await.next_compaction(revision);
    if let Some(revision) = compaction {
        // The next round repairs a failure.
        let _ = connection.compact(&permit(), revision, LIMIT).await;
    }
    Ok(())
}

/// Returns whether the clients of the lab write such keys all the time: `lab/7`, `lab/pulse/m1`.
pub(crate) fn is_load_key(key: &str) -> bool {
    match key.strip_prefix("lab/") {
        Some(name) => name.contains('/') || name.parse::<u32>().is_ok(),
        None => key.starts_with("/registry/"),
    }
}

/// Returns the right to change the cluster of the lab. It cannot reach a configured cluster.
#[expect(clippy::disallowed_methods, reason = "the lab has started this cluster")]
pub(in crate::lab) const fn permit() -> Permit {
    Permit::for_lab()
}

/// Returns the key and the value of a Kubernetes object that `manager` writes now.
pub(crate) fn object(kind: &str, namespace: &str, name: &str, manager: &str, size: u64) -> (String, Vec<u8>) {
    let size = usize::try_from(size).unwrap_or_default();
    let key = format!("/registry/{}s/{namespace}/{name}", kind.to_lowercase());
    (key, sample_object(kind, namespace, name, manager, Timestamp::now(), size))
}

/// The key does not name the operator, so the user has to look at the writer.
pub(super) fn operator_object(operator: &str, size: u64) -> (String, Vec<u8>) {
    let name = format!("state-{:08x}", crc32c::crc32c(operator.as_bytes()));
    object("ConfigMap", "operators", &name, operator, size)
}

/// The requests of all clients of a [`Load`].
struct KeyGenerator {
    kind: LoadKind,
    random: u64,
    step: u64,
    compact_interval: Duration,
    compacted_at: Instant,
    last_round: Option<Revision>,
}

impl KeyGenerator {
    fn new(kind: LoadKind, compact_interval: Duration) -> Self {
        let random = 0x9e37_79b9_7f4a_7c15;
        Self { kind, random, step: 0, compact_interval, compacted_at: Instant::now(), last_round: None }
    }

    /// Returns the revision of the last round if a compaction is due, as the API server does.
    fn next_compaction(&mut self, current: Revision) -> Option<Revision> {
        if self.kind != LoadKind::Kubernetes || self.compacted_at.elapsed() <= self.compact_interval {
            return None;
        }
        self.compacted_at = Instant::now();
        self.last_round.replace(current)
    }

    /// xorshift64 is good enough to spread keys and sizes, and gives the same numbers in every run.
    const fn random(&mut self, below: u64) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random % below
    }

    /// Returns the key and the value of a put, and a key to delete after it.
    fn next_write(&mut self) -> (String, Vec<u8>, Option<String>) {
        self.step += 1;
        let is_kubernetes = self.kind == LoadKind::Kubernetes;
        let choice = if is_kubernetes { self.random(10) } else { 0 };
        let (key, value) = match (self.kind, choice) {
            (LoadKind::None | LoadKind::Light, _) => (format!("lab/{}", self.step % 100), self.value(200)),
            (LoadKind::Steady { size, .. }, _) => {
                (format!("lab/service/{}", self.step % 10), self.value(size.0))
            }
            (LoadKind::Operator { name, is_hot }, _) => {
                operator_object(name, if is_hot { 1_800 } else { 400 })
            }
            (_, 0..4) => {
                object("Lease", "kube-node-lease", &format!("node-{:02}", self.random(20)), "kubelet", 330)
            }
            (_, 4..7) => {
                let namespace = format!("team-{}", self.random(8));
                let number = self.random(40);
                // Two managers that replace each other in one object would be a fight.
                let manager = if number.is_multiple_of(3) { "kube-controller-manager" } else { "kubelet" };
                let name = format!("app-{number:03}");
                object("Pod", &namespace, &name, manager, 1_500 + self.random(5_000))
            }
            (_, 7..9) => event(self.step),
            _ => {
                let name = format!("config-{:02}", self.random(30));
                object("ConfigMap", "kube-system", &name, "helm", 300 + self.random(8_000))
            }
        };
        // Events are deleted after a while.
        let has_expired_event = (7..9).contains(&choice) && self.step > 2_000;
        (key, value, has_expired_event.then(|| event(self.step - 2_000).0))
    }

    fn value(&mut self, size: u64) -> Vec<u8> {
        (0..size.div_ceil(8)).flat_map(|_| self.random(u64::MAX).to_le_bytes()).collect()
    }
}

fn event(step: u64) -> (String, Vec<u8>) {
    let manager = if step.is_multiple_of(3) { "kube-scheduler" } else { "kubelet" };
    object("Event", &format!("team-{}", step % 8), &format!("event-{step:08}"), manager, 900)
}
