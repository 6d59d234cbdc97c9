//! The operations in the journal of a cluster, and what later plans learn from them.

use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File};
use std::mem::discriminant;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::format::{CONFIRMED, JournalHeader, if_readable};
use super::host::{host_id, is_same_host, lock_holder, lock_holder_in, lock_of, path_of, snapshot_lock_of};
use super::index::{JournalIndex, read_lines};
use super::operation::{Operation, StepState};
use crate::model::cluster::defragmentation::{Defragmentation, StallSource};
use crate::model::{ClusterId, MemberId, RecordMark, Sentence, sentence};
use crate::ops::event::OperationEvent;
use crate::ops::outcome::{OperationOutcome, StepOutcome, StepStats};
use crate::ops::plan::rows::{PlanRow, plan_rows};
use crate::ops::plan::run_options::RunOptions;
use crate::ops::plan::{PlanId, PlanRequest, Step, StepAction};
use crate::ops::table::StepKind;
use crate::os::{Directory, PathRule, files, mounts};
use crate::snapshot::{SavedSnapshot, SnapshotMetadata};

/// A month of nightly runs on three members.
const MAX_DEFRAGMENTATIONS: usize = 90;
/// Of each kind of operation, so many that are done are read, and as many that are not.
const RECENT_OPERATIONS: usize = 30;
/// The index is brought up to date if the journal has more bytes after it.
const MAX_UNINDEXED: u64 = 32 << 10;
/// So many bytes are indexed at a time, which limits the memory.
const INDEX_STEP: u64 = 1 << 20;

/// The summary of an operation in the journal. Recordings store it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PastOperation {
    pub plan: PlanId,
    /// When it was confirmed.
    pub at: Option<Timestamp>,
    pub title: Sentence,
    pub cluster_name: String,
    /// See [`Plan::endpoints`](crate::ops::Plan::endpoints).
    #[serde(skip_serializing_if = "String::is_empty")]
    pub endpoints: String,
    /// A record of the cluster from the time of the confirmation.
    #[serde(skip)]
    pub record: Option<RecordMark>,
    /// The cluster on screen does not have that record, so it may be another cluster with the same id.
    pub is_record_missing: bool,
    /// The user who confirmed it.
    pub by: String,
    /// The id of the host, see [`host_id`].
    pub host: String,
    /// `None` if a later version wrote it in another way.
    #[serde(deserialize_with = "if_readable")]
    pub request: Option<PlanRequest>,
    #[serde(deserialize_with = "if_readable")]
    pub options: RunOptions,
    /// The interrupted operation that this one resumed.
    pub continues: Option<PlanId>,
    /// The steps are in the order in which they were done.
    pub steps: Vec<PastStep>,
    /// `None` while the operation runs, and if its process was killed.
    #[serde(rename = "outcome")]
    pub end: Option<OperationOutcome>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<Timestamp>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PastStep {
    pub title: Sentence,
    #[serde(deserialize_with = "if_readable")]
    pub action: Option<StepAction>,
    pub is_started: bool,
    #[serde(rename = "outcome")]
    pub end: Option<StepOutcome>,
}

impl From<Step> for PastStep {
    fn from(step: Step) -> Self {
        Self { title: step.title, action: Some(step.action), ..Self::default() }
    }
}

impl PastStep {
    fn has_action(&self, action: &StepAction) -> bool {
        match &self.action {
            // The engine may have chosen another new leader than the plan.
            Some(StepAction::MoveLeader { .. }) => action.kind() == StepKind::MoveLeader,
            own => own.as_ref() == Some(action),
        }
    }

    pub(in crate::ops) const fn is_done(&self) -> bool {
        matches!(self.end, Some(StepOutcome::Done | StepOutcome::NotNeeded(_)))
    }
}

impl PastOperation {
    /// Returns how the user selected the cluster: by its context or by its endpoints.
    /// Clusters with the same id share a journal and a short name, and this tells them apart.
    pub fn selector(&self) -> &str {
        if self.endpoints.is_empty() { &self.cluster_name } else { &self.endpoints }
    }

    /// Returns whether it has no outcome: it still runs, its process was killed, or the host went down.
    pub const fn is_interrupted(&self) -> bool {
        self.end.is_none()
    }

    /// Returns the operations of `later` on the same cluster. Clusters with one id share a journal. If their
    /// records differ, this operation stays open: to resume it once more does less harm than to forget it.
    pub(in crate::ops) fn same_cluster<'a>(&self, later: &'a [Self]) -> impl Iterator<Item = &'a Self> {
        later.iter().filter(|later| {
            later.continues.as_ref() == Some(&self.plan)
                || self.record.zip(later.record).is_none_or(|(own, other)| own == other)
        })
    }

    /// A snapshot changes nothing in the cluster and may be saved beside another operation.
    pub(in crate::ops) const fn is_snapshot(&self) -> bool {
        matches!(self.request, Some(PlanRequest::Snapshot { .. }))
    }

    /// An interrupted one is reported until the next operation, and is never resumed.
    pub(crate) const fn is_perf_check(&self) -> bool {
        matches!(self.request, Some(PlanRequest::CheckPerf { .. }))
    }

    pub(crate) fn rows(&self) -> Vec<PlanRow<'_, PastStep>> {
        plan_rows(&self.steps, |step| step.action.as_ref())
    }

    /// Returns the last step that was started and has no outcome.
    pub fn interrupted_step(&self) -> Option<PlanRow<'_, PastStep>> {
        self.rows().into_iter().rfind(|row| row.step.is_started && row.step.end.is_none())
    }

    /// Returns the interrupted step, or else the last started step if it is not done.
    fn unfinished_step(&self) -> Option<PlanRow<'_, PastStep>> {
        let last = self.rows().into_iter().rfind(|row| row.step.is_started);
        self.interrupted_step().or_else(|| last.filter(|row| !row.step.is_done()))
    }

    /// Returns `in step 2 of 3, defragment m2`, or `after step 1 of 3`.
    pub fn describe_position(&self) -> Sentence {
        if let Some(PlanRow { number, step, .. }) = self.unfinished_step() {
            let title = if step.title.is_empty() { "a step".into() } else { step.title.clone() };
            return sentence!("in step {number} of {}, {}", self.steps.len().to_string(), title);
        }
        let ended = self.steps.iter().filter(|s| s.end.is_some()).count();
        format!("after step {ended} of {}", self.steps.len()).into()
    }

    pub(crate) fn describe_interruption(&self) -> Sentence {
        sentence!("{} was interrupted {}", &self.title, self.describe_position())
    }

    /// Returns the requests of later operations on the same cluster that are done.
    pub(in crate::ops) fn later_done<'a>(&self, later: &'a [Self]) -> impl Iterator<Item = &'a PlanRequest> {
        self.same_cluster(later)
            .filter(|p| p.end == Some(OperationOutcome::Done))
            .filter_map(|p| p.request.as_ref())
    }

    /// Returns whether a later operation of the same kind is done.
    pub(in crate::ops) fn is_repeated(&self, later: &[Self]) -> bool {
        let kind = self.request.as_ref().map(discriminant);
        let mut done = self.same_cluster(later).filter(|p| p.end == Some(OperationOutcome::Done));
        done.any(|p| p.request.as_ref().map(discriminant) == kind)
    }

    pub(in crate::ops) fn has_done_kind(&self, kind: StepKind) -> bool {
        self.has_done(|action| action.kind() == kind)
    }

    pub(in crate::ops) fn has_done(&self, is_meant: impl Fn(&StepAction) -> bool) -> bool {
        self.steps.iter().filter(|s| s.is_done()).any(|s| s.action.as_ref().is_some_and(&is_meant))
    }
}

/// An operation while the journal is read.
type StoredOperation = Operation<PastOperation, PastStep>;

impl StoredOperation {
    /// Moves the step with this action to `index`. The engine may have changed the order, or added a step.
    fn place_step(&mut self, index: usize, action: Option<&StepAction>) -> Option<&mut PastStep> {
        if let Some(action) = action {
            let pending = self.steps.get_mut(index..)?;
            if let Some(planned) = pending.iter().position(|(step, _)| step.has_action(action)) {
                pending[..=planned].rotate_right(1);
            } else {
                let added = PastStep { action: Some(action.clone()), ..PastStep::default() };
                self.steps.insert(index, (added, StepState::Pending));
            }
        }
        self.steps.get_mut(index).map(|(step, _)| step)
    }

    fn into_summary(self) -> PastOperation {
        let mut steps = Vec::with_capacity(self.steps.len());
        for (index, (step, state)) in self.steps.into_iter().enumerate() {
            let is_started = self.times.iter().any(|time| time.step == index);
            let end = match state {
                StepState::Pending | StepState::Running(_) => None,
                StepState::Settling(end, _) | StepState::Ended(end, _) => Some(end),
            };
            steps.push(PastStep { is_started, end, ..step });
        }
        let (end, ended_at) = self.end.unzip();
        PastOperation { steps, end, ended_at, ..self.plan }
    }
}

/// The operations of a cluster's journal that still matter: see [`find_needed`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct OperationHistory {
    /// The oldest one is first.
    pub operations: Vec<PastOperation>,
    /// The newest finished defragmentations, oldest first.
    pub defragmentations: Vec<Defragmentation>,
    pub last_snapshot: Option<Timestamp>,
    #[serde(skip)]
    pub last_snapshot_file: Option<PathBuf>,
    /// The two fields above are `None` if the file is gone. This one still has its path.
    #[serde(skip)]
    pub snapshot_presence: Option<SnapshotPresence>,
    /// The snapshots in the directory of that file, if it is not the snapshot directory.
    /// `SnapshotLister::list_elsewhere` reads them.
    #[serde(skip)]
    pub snapshots_elsewhere: Vec<SavedSnapshot>,
    /// The end of the last successful recovery from NOSPACE.
    #[serde(skip)]
    pub recovered_at: Option<Timestamp>,
    /// Members with other data than the majority, from the newest hash check that could tell.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub different_data: Vec<MemberId>,
    /// Members of `different_data`, by [`PastOperation::selector`].
    /// A check of another cluster with the same id must not clear them.
    #[serde(skip)]
    pub different_data_by_selector: BTreeMap<String, Vec<MemberId>>,
    /// The process that holds the lock now. It runs the last operation.
    pub lock_holder: Option<String>,
    /// The id of the host that has read the journal, see [`host_id`].
    #[serde(skip)]
    pub this_host: String,
    /// Partial files of interrupted snapshots that were removed when the journal was read.
    pub removed_parts: Vec<String>,
}

impl OperationHistory {
    /// Returns the operation that another process runs now, and that process.
    pub(crate) fn running_elsewhere(&self) -> Option<(&PastOperation, &str)> {
        let holder = self.lock_holder.as_deref()?;
        let last = self.operations.iter().rfind(|past| !past.is_snapshot())?;
        if last.is_interrupted() { Some((last, holder)) } else { None }
    }

    /// The lock of the journal shows only whether these still run. Other hosts may share the directory.
    pub(in crate::ops) fn of_this_host(&self) -> impl Iterator<Item = &PastOperation> {
        self.operations.iter().filter(|past| is_same_host(&past.host, &self.this_host))
    }

    /// Reads these parts of a journal. Returns each line that has an operation, with the position of that one,
    /// if all parts were read to their end.
    fn from_parts(file: &File, parts: &[Range<u64>]) -> (Self, Option<Vec<OperationLine>>) {
        let mut history = Self::default();
        let mut operations = Vec::new();
        let mut lines = Vec::new();
        let is_whole = read_lines(file, parts, |place, line| {
            lines.extend(history.read_line(line, &mut operations).map(|position| (place, position)));
        });
        history.operations.extend(operations.into_iter().map(StoredOperation::into_summary));
        (history, is_whole.then_some(lines))
    }

    /// Gives a line to its operation, and returns the position of that one.
    fn read_line(&mut self, line: &[u8], operations: &mut Vec<StoredOperation>) -> Option<usize> {
        let line: Value = serde_json::from_slice(line).ok()?;
        let at = Timestamp::deserialize(&line["at"]).ok()?;
        let plan = PlanId::deserialize(&line["plan"]).ok()?;
        if line["event"] == CONFIRMED {
            let JournalHeader { by, host, record, body } = serde_json::from_value(line).ok()?;
            let mut past = PastOperation { plan, at: Some(at), record, by, host, ..body };
            let steps = std::mem::take(&mut past.steps);
            operations.push(Operation::with_steps(past, steps));
            return Some(operations.len() - 1);
        }
        let position = operations.iter().rposition(|operation| operation.plan.plan == plan)?;
        self.read_event(line, at, &mut operations[position]);
        Some(position)
    }

    /// Returns `None` if the event cannot be read, or belongs to no known step.
    fn read_event(&mut self, line: Value, at: Timestamp, operation: &mut StoredOperation) -> Option<()> {
        let body = PastStep::deserialize(&line["body"]).ok();
        let action = StepAction::deserialize(&line["action"]).ok();
        let event = OperationEvent::from_line(line)?;
        if let OperationEvent::StepStarted { step, .. } = event {
            let body = body?;
            let planned = operation.place_step(step, body.action.as_ref())?;
            *planned = body;
        }
        if let OperationEvent::StepEnded { step, end, stats } = &event
            && let Some(action) = &action
        {
            operation.place_step(*step, Some(action))?;
            if *end == StepOutcome::Done {
                self.learn(operation.plan.selector().to_owned(), at, action, stats.clone());
                self.add_defragmentation(operation, *step, action, stats);
            }
        }
        operation.fold(event, at);
        let actions = operation.steps.iter().filter_map(|(step, _)| step.action.as_ref());
        self.recovered_at = operation.recovered_at(actions).or(self.recovered_at);
        Some(())
    }

    /// Keeps a finished step if it has defragmented a member, and its times are known.
    fn add_defragmentation(
        &mut self,
        operation: &StoredOperation,
        index: usize,
        action: &StepAction,
        stats: &StepStats,
    ) {
        let Some(member) = action.defragmented_member() else { return };
        let Some(time) = operation.times.iter().find(|time| time.step == index) else { return };
        let Some(took_ms) = stats.took_ms else { return };
        let started_at = time.started_at;
        let Ok(finished_at) = started_at.checked_add(Duration::from_millis(took_ms)) else { return };
        if self.defragmentations.len() == MAX_DEFRAGMENTATIONS {
            self.defragmentations.remove(0);
        }
        let step = Defragmentation::new(member, started_at, finished_at, StallSource::Journal);
        self.defragmentations.push(Defragmentation { before: stats.before, after: stats.after, ..step });
    }

    /// Keeps what later plans need of a step: the last snapshot, and members with different data.
    fn learn(&mut self, selector: String, at: Timestamp, action: &StepAction, stats: StepStats) {
        match action {
            StepAction::Snapshot { .. } => {
                self.last_snapshot = Some(at);
                self.last_snapshot_file = stats.file;
            }
            StepAction::HashCheck => {
                let Some(check) = stats.hashes else { return };
                let different = check.different_members();
                // A check without all members, or without a majority, does not prove that a member is right
                // again.
                if check.all_same() || !different.is_empty() {
                    self.different_data_by_selector.insert(selector, different);
                    self.different_data =
                        self.different_data_by_selector.values().flatten().copied().collect();
                }
            }
            _ => {}
        }
    }
}

/// The place of a line in a journal, and the position of its operation.
type OperationLine = (Range<u64>, usize);

/// The file of the last snapshot in a journal, and whether it was gone when the journal was read.
/// A user can delete or unmount the file, bring it back, or verify it. That does not change the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotPresence {
    file: PathBuf,
    is_gone: bool,
    /// Of the file and of its metadata.
    modified_at: [Option<SystemTime>; 2],
}

impl SnapshotPresence {
    fn new(file: PathBuf) -> Self {
        // A disk that hangs does not tell.
        if !file.is_absolute() || !mounts::is_responding(&file) {
            return Self { file, is_gone: false, modified_at: [None; 2] };
        }
        let paths = [&file, &SnapshotMetadata::path_of(&file)];
        let modified_at = paths.map(|path| fs::metadata(path).and_then(|m| m.modified()).ok());
        Self { is_gone: matches!(file.try_exists(), Ok(false)), modified_at, file }
    }

    pub(crate) fn has_changed(&self) -> bool {
        Self::new(self.file.clone()) != *self
    }
}

fn cluster_of(entry: &fs::DirEntry) -> Option<ClusterId> {
    let name = entry.file_name().into_string().ok()?;
    u64::from_str_radix(name.strip_suffix(".jsonl")?, 16).ok().map(ClusterId)
}

/// Reads the journals of all clusters.
pub fn read_all(directory: &Path) -> Vec<(ClusterId, OperationHistory)> {
    if mounts::check(directory).is_err() {
        return Vec::new();
    }
    let Ok(entries) = fs::read_dir(directory) else { return Vec::new() };
    let clusters = entries.flatten().filter_map(|entry| cluster_of(&entry));
    clusters.map(|cluster| (cluster, read(directory, cluster))).collect()
}

/// Reads a cluster's journal.
/// Lines that cannot be read are ignored: they are incomplete, or of a later version.
pub fn read(directory: &Path, cluster: ClusterId) -> OperationHistory {
    let path = path_of(directory, cluster);
    let Ok(file) = files::open_own(&path) else {
        return OperationHistory { this_host: host_id(), ..OperationHistory::default() };
    };
    let index = update_index(&path, &file);
    let holder = lock_holder(&lock_of(directory, cluster));
    let is_saving = lock_holder(&snapshot_lock_of(directory, cluster)).is_some();
    let (mut history, _) = OperationHistory::from_parts(&file, &index.parts_until(u64::MAX));
    history.this_host = host_id();
    history.lock_holder = holder;
    history.snapshot_presence = history.last_snapshot_file.clone().map(SnapshotPresence::new);
    if history.snapshot_presence.as_ref().is_some_and(|snapshot| snapshot.is_gone) {
        history.last_snapshot = None;
        history.last_snapshot_file = None;
    }
    // A snapshot that is being saved now is not interrupted.
    if is_saving
        && let Some(at) = history.operations.iter().rposition(|p| p.is_interrupted() && p.is_snapshot())
    {
        history.operations.remove(at);
    }
    history
}

fn update_index(path: &Path, file: &File) -> JournalIndex {
    let mut index = JournalIndex::load(path, file);
    let length = file.metadata().map_or(0, |stat| stat.len());
    let old_end = index.end();
    while length.saturating_sub(index.end()) > MAX_UNINDEXED
        && let Some(end) = index.next_end(file, INDEX_STEP)
        && let (history, Some(lines)) = OperationHistory::from_parts(file, &index.parts_until(end))
    {
        let is_needed = find_needed(&history.operations);
        index
            .set(end, lines.into_iter().filter(|(_, position)| is_needed[*position]).map(|(place, _)| place));
    }
    if index.end() != old_end {
        index.store(path, file);
    }
    index
}

/// Returns for each operation whether it still matters. These do:
/// - the newest ones of each kind;
/// - each one that can be resumed;
/// - each change of members and each hash check, because later plans depend on them.
fn find_needed(operations: &[PastOperation]) -> Vec<bool> {
    let mut is_needed = vec![false; operations.len()];
    let mut counts = HashMap::new();
    let mut has_gap = false;
    for (at, past) in operations.iter().enumerate().rev() {
        let kind = (past.request.as_ref().map(discriminant), past.end == Some(OperationOutcome::Done));
        let count = counts.entry(kind).and_modify(|count| *count += 1).or_insert(1);
        // Without the operation that has done its rest, an interrupted one would be open again.
        let is_recent = *count <= RECENT_OPERATIONS && !(has_gap && past.is_resumable());
        is_needed[at] = is_recent
            || past.is_open(&operations[at + 1..])
            || matches!(past.request, Some(PlanRequest::Member(_) | PlanRequest::HashCheck));
        has_gap |= !is_needed[at];
    }
    is_needed
}

/// While this value and the [`SnapshotPresence`] are the same, the journal need not be read again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct JournalVersion {
    length: u64,
    lock_holder: Option<String>,
    snapshot_lock_holder: Option<String>,
}

/// Looks at the length and the locks of a journal, and reads none of its lines.
pub(crate) fn journal_version(directory: &Path, cluster: ClusterId) -> JournalVersion {
    let Ok(opened) = Directory::with_rule(directory, PathRule::Own) else { return JournalVersion::default() };
    let journal = opened.open_own(&path_of(directory, cluster));
    JournalVersion {
        length: journal.and_then(|file| file.metadata()).map_or(0, |m| m.len()),
        lock_holder: lock_holder_in(&opened, &lock_of(directory, cluster)),
        snapshot_lock_holder: lock_holder_in(&opened, &snapshot_lock_of(directory, cluster)),
    }
}

#[cfg(test)]
mod tests;
