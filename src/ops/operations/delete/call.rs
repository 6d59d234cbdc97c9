//! Measures the keys of a deletion, and deletes them.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::{DeleteSize, reclaim_commands};
use crate::advice::change::Change;
use crate::etcd::mutate::ListedKey;
use crate::etcd::{Connection, Dialer, EtcdError};
use crate::model::keys::successor;
use crate::model::units::{quantity, thousands};
use crate::model::{Bytes, MemberView, Part, Revision, Sentence, sentence};
use crate::ops::call::CallContext;
use crate::ops::event::Progress;
use crate::ops::key_range::KeyTarget;
use crate::ops::key_range::access::{
    MAX_BATCH_PAUSE, NO_PERMISSION, connect_for_plan, count_error, refuse_keys,
};
use crate::ops::key_range::cursor::PageCursor;
use crate::ops::outcome::StepStats;
use crate::ops::plan::builder::PlanError;
use crate::ops::plan::conditions::Refusal;
use crate::poll::PollHandle;

/// With etcd's default limit of 1.5 MiB for a value, a page of the sample has 24 MiB at most.
const SAMPLE_PAGE_KEYS: u64 = 16;
/// After this many keys, the sample ends at its timeout.
const MIN_SAMPLE_KEYS: u64 = 1_024;
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(3);
/// The sample ends when etcd has visited this many keys of its index for it.
const MAX_SAMPLE_VISITS: u64 = 2_000_000;

/// See etcd#13435. A delete without the transaction could remove keys that the snapshot lacks.
const OLD_RELEASE: &str = "above its quota, etcd before 3.4.20 and 3.5.7 refuses the transaction that \
    protects newer keys: use etcdctl del";

/// Counts the keys on a follower, if one is healthy, and reads the first values.
pub async fn measure(
    dialer: &Dialer,
    poll: &PollHandle,
    target: &KeyTarget,
) -> Result<DeleteSize, PlanError> {
    target.check().map_err(PlanError::impossible)?;
    let view = poll.view();
    let (member, connection) = connect_for_plan(dialer, &view).await?;
    let measuring = measure_on(&connection, target, view.member(member).and_then(MemberView::in_use));
    Box::pin(measuring).await.map_err(|error| match error {
        EtcdError::PermissionDenied => {
            let again =
                Change::new("run it again with --no-snapshot").only_if("when root has saved a snapshot");
            let Refusal { reason, next } = refuse_keys(&view.connection, target);
            PlanError::Impossible(Refusal::new(reason, next.then(again)))
        }
        error => count_error(&view, member, &error),
    })
}

async fn measure_on(
    connection: &Connection,
    target: &KeyTarget,
    in_use: Option<Bytes>,
) -> Result<DeleteSize, EtcdError> {
    let (keys, revision) = connection.count_range(&target.key, &target.end(), None).await?;
    let mut size = DeleteSize {
        revision,
        keys,
        below_slash: 0,
        sample_keys: 0,
        sample_bytes: Bytes(0),
        largest: Bytes(0),
        has_kubernetes_objects: false,
        in_use,
    };
    if target.lacks_slash() {
        let below = KeyTarget { key: [&target.key[..], b"/"].concat(), is_prefix: true };
        size.below_slash = connection.count_range(&below.key, &below.end(), Some(revision)).await?.0;
    }
    let mut cursor = PageCursor::new(target);
    let mut visits = 0;
    let deadline = Instant::now() + SAMPLE_TIMEOUT;
    while let Some((start, end)) = cursor.range() {
        let page = connection.list_to_delete(start, &end, SAMPLE_PAGE_KEYS, Some(revision)).await?;
        size.sample_keys += page.keys.len() as u64;
        for key in &page.keys {
            size.sample_bytes.0 += key.size.0;
            size.largest = size.largest.max(key.size);
        }
        size.has_kubernetes_objects |= page.has_kubernetes_objects;
        visits = page.count.saturating_add(visits);
        if size.sample_keys >= MIN_SAMPLE_KEYS && Instant::now() >= deadline || visits >= MAX_SAMPLE_VISITS {
            break;
        }
        cursor.advance(&page.names(), page.count);
    }
    Ok(size)
}

#[derive(Default)]
struct KeptKeys {
    /// Keys that stay because a client created them after the plan was made.
    created: u64,
    /// Keys of the plan that stay because a client has changed them.
    changed: u64,
}

/// Makes one attempt to delete the keys of a plan, in batches.
pub(in crate::ops) async fn send(
    call: &CallContext<'_>,
    target: &KeyTarget,
    size: &DeleteSize,
) -> Result<StepStats, EtcdError> {
    Deletion { call, size, resume_at: Instant::now() }.run(target).await.map(StepStats::with_note)
}

struct Deletion<'a> {
    /// Its progress also has the number of keys that earlier attempts have deleted.
    call: &'a CallContext<'a>,
    size: &'a DeleteSize,
    /// The end of the pause after the last batch. The next page is listed during it.
    resume_at: Instant,
}

impl Deletion<'_> {
    /// Returns the note of the step.
    async fn run(&mut self, target: &KeyTarget) -> Result<Sentence, EtcdError> {
        let mut kept = KeptKeys::default();
        let reason = match self.delete_pages(target, &mut kept).await {
            Ok(revision) if kept.changed == 0 => {
                let created = match kept.created {
                    0 => String::new(),
                    count => format!(", kept {} created after the plan", quantity(count, "key")),
                };
                let commands = Part::Command(reclaim_commands(&self.call.poll.view(), Some(revision)));
                let keys = quantity(self.size.keys, "key");
                return Ok(sentence!("{keys} deleted{created}. To free the space, run: {}", commands));
            }
            Ok(revision) => format!(
                "kept {} that a client changed after the plan: stop that client, then delete again. To \
                 free the space now, run: {}",
                quantity(kept.changed, "key"),
                reclaim_commands(&self.call.poll.view(), Some(revision))
            ),
            Err(error) if error.is_outcome_unknown() => return Err(error),
            // The engine takes `NoLeader` to mean that nothing was done, but earlier batches may have been.
            Err(EtcdError::NoLeader) => {
                return Err(EtcdError::Rpc { code: tonic::Code::Unavailable, message: "no leader".into() });
            }
            Err(EtcdError::PermissionDenied) => NO_PERMISSION.into(),
            Err(error) if error.is_no_space() => OLD_RELEASE.into(),
            Err(error) => error.to_string(),
        };
        let done = thousands(self.deleted());
        let of = quantity(self.size.keys, "key");
        Err(EtcdError::Incomplete { reason: format!("etcd confirmed {done} of {of} as deleted; {reason}") })
    }

    fn deleted(&self) -> u64 {
        if let Progress::Keys { done, .. } = *self.call.progress.borrow() { done } else { 0 }
    }

    fn check_stop(&self) -> Result<(), EtcdError> {
        if self.call.stop.borrow().is_some() {
            return Err(EtcdError::Incomplete { reason: "the deletion was stopped".into() });
        }
        Ok(())
    }

    /// Returns a revision at which all batches are deleted.
    async fn delete_pages(&mut self, target: &KeyTarget, kept: &mut KeptKeys) -> Result<Revision, EtcdError> {
        let planned_at = self.size.revision;
        let mut cursor = PageCursor::new(target);
        while let Some((start, end)) = cursor.range() {
            self.check_stop()?;
            let page = self.call.connection.list_to_delete(start, &end, self.size.batch_keys(), None).await?;
            if page.revision < planned_at {
                let reason = "the cluster has an older revision than the plan: it was restored, or it is \
                    another cluster. Make a new plan";
                return Err(EtcdError::Incomplete { reason: reason.into() });
            }
            for key in page.keys.iter().filter(|key| key.modified_at > planned_at) {
                if key.created_at > planned_at {
                    kept.created += 1;
                } else {
                    kept.changed += 1;
                }
            }
            kept.changed += self.delete_page(target, &page.keys).await?;
            cursor.advance(&page.names(), page.count);
        }
        Ok(self.call.connection.count_range(&target.key, &successor(&target.key), None).await?.1)
    }

    /// Returns the number of keys that a client has changed since they were listed.
    async fn delete_page(&mut self, target: &KeyTarget, keys: &[ListedKey]) -> Result<u64, EtcdError> {
        let planned_at = self.size.revision;
        let mut batches: Vec<_> = keys.rsplit(|key| key.modified_at > planned_at).collect();
        let mut changed = 0;
        while let Some(batch) = batches.pop() {
            let Some((first, last)) = batch.first().zip(batch.last()) else { continue };
            // Even a timer that has expired waits for the next millisecond.
            if Instant::now() < self.resume_at {
                sleep_until(self.resume_at).await;
            }
            self.check_stop()?;
            let started_at = Instant::now();
            let (start, end) = target.range_of(&first.name, &last.name);
            match self.call.connection.delete_unchanged(self.call.permit, &start, &end, planned_at).await? {
                Some(count) => {
                    let done = self.deleted().saturating_add(count);
                    self.call.progress.send_replace(Progress::Keys { done, of: self.size.keys });
                }
                None if batch.len() == 1 => changed += 1,
                // A client has just written a key in this range. Halving the batch finds it.
                None => batches.extend(batch.chunks(batch.len().div_ceil(2)).rev()),
            }
            // The writes of other clients get half of the time.
            self.resume_at = Instant::now() + started_at.elapsed().min(MAX_BATCH_PAUSE);
        }
        Ok(changed)
    }
}
