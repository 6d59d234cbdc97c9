//! Writes the data that scenarios need.

use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::time::{Instant, sleep};

use super::load::{object, operator_object, permit};
use crate::etcd::{Connection, EtcdError};
use crate::lab::error::ActionError::Impossible;
use crate::lab::error::ActionResult;
use crate::model::{AlarmKind, Bytes, Revision};
use crate::sandbox::Sandbox;

/// The size is in bytes, and well below etcd's limit of 1.5 MiB for a request.
const LARGE_VALUE: usize = 256 << 10;

/// A value of this many bytes fits into one page of the db file.
const SMALL_VALUE: usize = 512;

/// After this many bytes, the quota of a lab must be full. The number of puts has no useful limit, because
/// the free pages that large values leave can take thousands of small ones.
const MAX_FILL_BYTES: usize = 192 << 20;

/// The lab waits this long for a member. Several members share one disk, which can stall for many seconds.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

/// A few more revisions than a compaction keeps by default.
const SMALL_PUTS: usize = 1_100;

/// Runs `writes`, and fails as soon as a member exits. They would retry for minutes.
pub(crate) async fn until_exit(
    cluster: &Sandbox,
    writes: impl Future<Output = ActionResult>,
) -> ActionResult {
    tokio::select! {
        biased;
        exit = cluster.next_exit() => Err(exit.into()),
        result = Box::pin(writes) => result,
    }
}

/// Fills the quota with old revisions. It writes large values, then enough small ones that a default
/// compaction removes the large ones, then large ones again.
pub(crate) async fn fill_with_history(connection: &Connection, unused_quota: Bytes) -> ActionResult {
    let large_puts = usize::try_from(unused_quota.0 * 7 / 10).unwrap_or_default() / LARGE_VALUE;
    for i in 0..large_puts {
        put(connection, &state_key(i), LARGE_VALUE).await?;
    }
    put_all(connection, (0..SMALL_PUTS).map(|i| filler(format!("lab/counter/{}", i % 10), 40)), 32).await?;
    fill(connection, state_key).await
}

const STATE_KEYS: usize = 4;

fn state_key(i: usize) -> String {
    format!("lab/state/{}", i % STATE_KEYS)
}

/// Deletes the large keys of [`fill_with_history`], and compacts all old revisions.
pub(crate) async fn remove_history(connection: &Connection) -> ActionResult {
    let mut revision = Revision(0);
    for key in (0..STATE_KEYS).map(state_key) {
        revision = retry(|| async { connection.delete(&permit(), &key).await }).await?;
    }
    Ok(compact(connection, revision).await?)
}

pub(crate) async fn fill_with_keys(connection: &Connection) -> ActionResult {
    fill(connection, |i| format!("lab/reports/{i:04}")).await
}

/// Writes until even a small put does not fit, and leaves NOSPACE raised.
/// etcd refuses a put that does not fit, so a file may refuse a large value and still accept small ones.
async fn fill(connection: &Connection, key: impl Fn(usize) -> String) -> ActionResult {
    let mut size = LARGE_VALUE;
    let mut count = 0;
    let mut sent_bytes = 0;
    while sent_bytes < MAX_FILL_BYTES {
        // The last free pages can take many small values.
        let parallel = if size <= 8 * SMALL_VALUE { 32 } else { 1 };
        let keys: Vec<_> = (count..count + parallel).map(&key).collect();
        count += parallel;
        sent_bytes += parallel * size;
        let results = join_all(keys.iter().map(|key| put(connection, key, size))).await;
        match results.into_iter().try_for_each(|result| result.map(drop)) {
            Ok(()) => {}
            Err(error) if error.is_no_space() && size <= SMALL_VALUE => return Ok(()),
            // While the alarm is raised, etcd refuses every put and does not check the size.
            Err(error) if error.is_no_space() => match disarm(connection).await {
                Ok(()) => size /= 8,
                Err(_) => sleep(Duration::from_millis(300)).await,
            },
            Err(error) => return Err(error.into()),
        }
    }
    Err(Impossible("the db did not reach the quota"))
}

pub(crate) async fn disarm(connection: &Connection) -> Result<(), EtcdError> {
    for alarm in connection.status(WAIT_TIMEOUT).await?.alarms().filter(|a| a.kind == AlarmKind::NoSpace) {
        connection.disarm(&permit(), alarm.member, alarm.kind, WAIT_TIMEOUT).await?;
    }
    Ok(())
}

async fn compact(connection: &Connection, revision: Revision) -> Result<(), EtcdError> {
    retry(|| async {
        match connection.compact(&permit(), revision, WAIT_TIMEOUT).await {
            // An earlier try has worked after its timeout.
            Err(error) if error.is_compacted() => Ok(()),
            result => result,
        }
    })
    .await
}

/// [`fill_for_maintenance`] fills more than half of this quota.
/// Only then are the free pages of a small db a finding.
pub const MAINTENANCE_QUOTA: Bytes = Bytes(160 << 20);

/// Gives each maintenance action a visible effect. Each member gets a db of 85 to 100 MiB: more than half are
/// free pages for a defragmentation, and 22 MiB are old revisions for a compaction. `report` gets the written
/// bytes and their total.
///
/// # Errors
/// Fails if the data does not fit into the quota, if a member exits, or if the cluster does not accept writes for
/// two minutes.
pub async fn fill_for_maintenance(cluster: &Sandbox, report: impl Fn(Bytes, Bytes)) -> ActionResult {
    until_exit(cluster, write_for_maintenance(cluster, report)).await
}

async fn write_for_maintenance(cluster: &Sandbox, report: impl Fn(Bytes, Bytes)) -> ActionResult {
    const LARGE_PUTS: usize = 328;
    const COMPACTED_PUTS: usize = 240;
    let connection = &cluster.dialer().connect(&cluster.members()[0].client).await?;
    // Parallel puts share their fsync.
    let mut puts = stream::iter(0..LARGE_PUTS).map(|i| put_value(connection, dashboard(i))).buffered(4);
    let mut revisions = Vec::new();
    while let Some(revision) = puts.try_next().await? {
        revisions.push(revision);
        let [written, total] = [revisions.len(), LARGE_PUTS].map(|puts| Bytes((puts * LARGE_VALUE) as u64));
        report(written, total);
    }
    put_all(connection, (0..SMALL_PUTS).map(node_lease), 32).await?;
    Ok(compact(connection, revisions[COMPACTED_PUTS]).await?)
}

fn node_lease(i: usize) -> KeyValue {
    object("Lease", "kube-node-lease", &format!("node-{:02}", i % 20), "kubelet", 330)
}

fn dashboard(i: usize) -> KeyValue {
    object("ConfigMap", "monitoring", &format!("dashboard-{:02}", i % 40), "helm", LARGE_VALUE as u64)
}

/// Writes 8 MiB of old revisions. Large values need few puts.
pub(crate) async fn fill_as_operator(connection: &Connection, name: &str) -> ActionResult {
    for _ in 0..32 {
        put_value(connection, operator_object(name, LARGE_VALUE as u64)).await?;
    }
    Ok(())
}

/// Writes 400 pods, about 600 KiB.
pub(crate) async fn fill_with_pods(connection: &Connection) -> ActionResult {
    let pods = (0..400).map(|i| object("Pod", "shop", &format!("web-{i:03}"), "kubelet", 1_500));
    put_all(connection, pods, 32).await
}

/// Writes a few small keys again and again.
pub(crate) async fn seed(connection: &Connection, puts: usize) -> ActionResult {
    for i in 0..puts {
        put(connection, &format!("lab/orders/{}", i % 25), 200).await?;
    }
    Ok(())
}

/// Writes one small key again and again.
pub(crate) async fn put_many(connection: &Connection, puts: usize) -> ActionResult {
    put_all(connection, (0..puts).map(|_| filler("lab/counter".into(), 4)), 64).await
}

/// Writes 10 MiB. Runs of keys that stay and runs of reports alternate, so that a page map shows both.
pub(crate) async fn fill_with_reports(connection: &Connection) -> ActionResult {
    let values = (0..320).map(|i| {
        let directory = if i % 80 < 20 { "orders" } else { "reports" };
        filler(format!("lab/{directory}/{i:04}"), 32 << 10)
    });
    put_all(connection, values, 8).await
}

type KeyValue = (String, Vec<u8>);

fn filler(key: String, bytes: usize) -> KeyValue {
    (key, vec![b'x'; bytes])
}

/// One at a time, many puts take minutes on a slow disk. Parallel puts share their fsync.
async fn put_all(
    connection: &Connection,
    values: impl Iterator<Item = KeyValue>,
    parallel: usize,
) -> ActionResult {
    let puts = stream::iter(values).map(|value| put_value(connection, value));
    puts.buffered(parallel).try_collect::<Vec<_>>().await?;
    Ok(())
}

async fn put(connection: &Connection, key: &str, bytes: usize) -> Result<Revision, EtcdError> {
    put_value(connection, filler(key.to_owned(), bytes)).await
}

async fn put_value(connection: &Connection, (key, value): KeyValue) -> Result<Revision, EtcdError> {
    retry(|| async { connection.put(&permit(), &key, &value).await }).await
}

/// Repeats a call that failed because of an election or a busy host.
pub(crate) async fn retry<T, F>(call: impl Fn() -> F) -> Result<T, EtcdError>
where
    F: Future<Output = Result<T, EtcdError>>,
{
    let started_at = Instant::now();
    loop {
        match call().await {
            Err(error) if !error.is_no_space() && started_at.elapsed() < WAIT_TIMEOUT => {
                sleep(Duration::from_millis(300)).await;
            }
            result => return result,
        }
    }
}
