//! The dialog of a plan, with its confirmation. Its target is fixed when it opens, because the row under the cursor may change.

mod context;
mod replan;

use std::time::Duration;

use jiff::Timestamp;
use tui_input::{Input, InputRequest};

pub use self::context::DialogContext;
use self::context::make_plan;
use super::key::{Key, KeyCode};
use crate::model::text::printable;
use crate::model::units::thousands;
use crate::model::{ClusterView, MemberId, MemberView, Revision};
use crate::ops::delete::DeleteRequest;
use crate::ops::member::MemberRequest;
use crate::ops::plan::{
    CheckResult, KeepRevisions, Plan, PlanRequest, PreflightCheck, StepAction, VerifyLevel,
};
use crate::ops::properties::SnapshotFirst;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlanField {
    /// This button is selected when the dialog opens, unless a name must be typed.
    Cancel,
    Keep,
    NewName,
    PeerUrls,
    Version,
    Quota,
    /// This field selects the member that the snapshot is saved from.
    Source,
    Verify,
    MoveLeader,
    SnapshotFirst,
    /// The user types the name here that confirms the plan.
    Name,
    Run,
}

#[derive(Debug, PartialEq, Eq)]
pub enum DialogResult {
    Open,
    /// The dialog closes, and nothing is done.
    Close,
    Confirmed,
    Refused(String),
}

/// Returns the field that is `by` fields after the selected one.
pub(super) fn next_field<T: Copy + PartialEq>(fields: &[T], selected: T, by: isize) -> T {
    let at = fields.iter().position(|f| *f == selected).unwrap_or(0);
    fields[(at.cast_signed() + by).rem_euclid(fields.len().cast_signed()).unsigned_abs()]
}

/// A held Enter key repeats after 0.2 to 1 s, and then every 0.03 to 0.5 s, depending on the user's desktop.
const REPEAT_DELAY: Duration = Duration::from_secs(1);
const REPEAT_INTERVAL: Duration = Duration::from_millis(500);

/// A terminal does not report the release of a key. So Enter counts as pressed again only after a pause.
#[derive(Clone, Copy, Debug, Default)]
struct EnterPresses {
    /// The first and the last Enter since another key came at these times.
    times: Option<(Timestamp, Timestamp)>,
}

impl EnterPresses {
    /// Returns whether the user pressed Enter now, and does not still hold it.
    fn is_new(&mut self, now: Timestamp) -> bool {
        let Some((first, last)) = self.times else {
            self.times = Some((now, now));
            return true;
        };
        self.times = Some((first, now));
        let since = |at: Timestamp| now.duration_since(at).unsigned_abs();
        since(first) >= REPEAT_DELAY && since(last) >= REPEAT_INTERVAL
    }
}

#[derive(Clone, Debug)]
pub struct PlanDialog {
    pub request: PlanRequest,
    /// This plan is on screen. It runs if the user confirms it.
    pub plan: Plan,
    pub focus: PlanField,
    pub typed: Input,
    /// The user types the number of revisions to keep here.
    pub keep: Option<Input>,
    pub new_name: Option<Input>,
    /// These URLs belong to a new member, or to the member that is updated.
    pub peer_urls: Option<Input>,
    /// These fields hold the version and the quota after a rolling restart.
    pub goal: Option<(Input, Input)>,
    pub snapshot_first: bool,
    enter_presses: EnterPresses,
    context: DialogContext,
}

impl PlanDialog {
    /// The error says why there is no plan for this request.
    pub fn open(request: PlanRequest, context: DialogContext) -> Result<Self, String> {
        let keep = match &request {
            PlanRequest::Compact(KeepRevisions::Last(n)) | PlanRequest::RecoverNoSpace { keep: n, .. } => {
                Some(Input::new(n.to_string()))
            }
            _ => None,
        };
        let snapshot_first = request.properties().snapshot_first == SnapshotFirst::ByDefault
            && request.snapshot_directory().is_some();
        let plan = make_plan(&request, &context, snapshot_first).map_err(|e| e.to_string())?;
        let new_member = match &request {
            PlanRequest::Member(request) if context.continues.is_none() => request.new_member(),
            _ => None,
        };
        let input = |text: &str| Input::new(printable(text).into_owned());
        let new_name = new_member.map(|new| input(&new.name));
        let peer_urls = match &request {
            PlanRequest::Member(MemberRequest::Update { peer_urls, .. }) if context.continues.is_none() => {
                Some(peer_urls)
            }
            _ => new_member.map(|new| &new.peer_urls),
        };
        let peer_urls = peer_urls.map(|urls| input(&urls.join(",")));
        let goal = (matches!(request, PlanRequest::Restart(_)) && context.continues.is_none())
            .then(Default::default);
        let mut dialog = Self {
            request,
            plan,
            focus: PlanField::Cancel,
            typed: Input::default(),
            keep,
            new_name,
            peer_urls,
            goal,
            snapshot_first,
            enter_presses: EnterPresses::default(),
            context,
        };
        dialog.focus = dialog.first_field();
        Ok(dialog)
    }

    /// Returns the first field that the user must fill in, or else "Cancel".
    fn first_field(&self) -> PlanField {
        let is_empty = |field: Option<&Input>| field.is_some_and(|input| input.value().is_empty());
        if is_empty(self.new_name.as_ref()) {
            PlanField::NewName
        } else if is_empty(self.peer_urls.as_ref()) {
            PlanField::PeerUrls
        } else if self.required_name().is_some() {
            PlanField::Name
        } else {
            PlanField::Cancel
        }
    }

    /// Returns the fields in the order of Tab.
    pub fn fields(&self) -> Vec<PlanField> {
        let mut fields = vec![PlanField::Cancel];
        fields.extend(self.new_name.is_some().then_some(PlanField::NewName));
        fields.extend(self.peer_urls.is_some().then_some(PlanField::PeerUrls));
        if self.goal.is_some() {
            fields.extend([PlanField::Version, PlanField::Quota]);
        }
        if self.keep.is_some() {
            fields.push(PlanField::Keep);
        }
        if matches!(self.request, PlanRequest::Snapshot { .. }) {
            fields.extend([PlanField::Source, PlanField::Verify]);
        }
        if matches!(self.request, PlanRequest::Defragment(_)) {
            fields.push(PlanField::MoveLeader);
        }
        if self.request.properties().snapshot_first != SnapshotFirst::Never {
            fields.push(PlanField::SnapshotFirst);
        }
        if self.required_name().is_some() {
            fields.push(PlanField::Name);
        }
        fields.push(PlanField::Run);
        fields
    }

    pub(crate) fn view_time(&self) -> Timestamp {
        self.context.view.at
    }

    /// Returns a member at the time of the plan.
    pub fn member(&self, id: MemberId) -> Option<&MemberView> {
        self.context.view.member(id)
    }

    /// Handles a key. `is_paste` is set if the key arrived together with others, as in a paste that the terminal does not mark.
    pub fn key(&mut self, key: Key, is_paste: bool, now: Timestamp) -> DialogResult {
        if key.code == KeyCode::Enter {
            let is_new = self.enter_presses.is_new(now);
            return self.enter(is_paste, is_new);
        }
        self.enter_presses = EnterPresses::default();
        match key.code {
            KeyCode::Esc => return DialogResult::Close,
            KeyCode::Tab | KeyCode::Down => self.focus = next_field(&self.fields(), self.focus, 1),
            KeyCode::BackTab | KeyCode::Up => self.focus = next_field(&self.fields(), self.focus, -1),
            KeyCode::Char(' ') if self.toggle() => {}
            // Left and right move between the two buttons.
            KeyCode::Left if self.focus == PlanField::Run => self.focus = PlanField::Cancel,
            KeyCode::Right if self.focus == PlanField::Cancel => self.focus = PlanField::Run,
            KeyCode::Char(c) if !key.ctrl && c != ' ' && !self.is_text_field() => return self.type_name(key),
            KeyCode::Char(c) if !key.ctrl && !c.is_ascii_digit() && self.focus == PlanField::Keep => {
                return DialogResult::Refused("only a number fits here: tab selects the next field".into());
            }
            KeyCode::Backspace if !self.is_text_field() => return self.type_name(key),
            _ => {
                if let Some(request) = key.edit_request() {
                    self.insert(request);
                }
            }
        }
        DialogResult::Open
    }

    /// Returns whether the last key was Enter. The next Enter then needs a pause.
    pub(crate) const fn is_after_enter(&self) -> bool {
        self.enter_presses.times.is_some()
    }

    pub(crate) const fn is_text_field(&self) -> bool {
        matches!(
            self.focus,
            PlanField::Name
                | PlanField::Keep
                | PlanField::NewName
                | PlanField::PeerUrls
                | PlanField::Version
                | PlanField::Quota
        )
    }

    /// Returns whether a typed letter goes into a field now.
    pub(crate) fn takes_text(&self) -> bool {
        self.is_text_field() || self.required_name().is_some()
    }

    /// Letters are for the name, also while a button or an option is selected.
    fn type_name(&mut self, key: Key) -> DialogResult {
        if self.required_name().is_none() {
            let reason = self.blocked_reason();
            return DialogResult::Refused(
                reason.unwrap_or_else(|| "no name is needed: select Start, or press esc to cancel".into()),
            );
        }
        self.focus = PlanField::Name;
        if let Some(request) = key.edit_request() {
            self.insert(request);
        }
        DialogResult::Open
    }

    /// Pasted text goes into a text field only. It never confirms.
    pub fn paste(&mut self, text: &str) {
        // Otherwise `10k` would keep 10 revisions.
        let is_number = || text.trim().chars().all(|c| c.is_ascii_digit() || c == ',');
        if self.focus == PlanField::Keep && !is_number() {
            return;
        }
        for c in text.chars().filter(|c| !c.is_control()).take(200) {
            self.insert(InputRequest::InsertChar(c));
        }
    }

    /// Only a new press of Enter on "Start" confirms. `is_new` is false while the user still holds the key.
    fn enter(&mut self, is_paste: bool, is_new: bool) -> DialogResult {
        let refused = |reason: &str| DialogResult::Refused(reason.to_owned());
        match self.focus {
            PlanField::Cancel => return DialogResult::Close,
            PlanField::Name | PlanField::Run if is_paste => {
                return refused("this looks like pasted text: press enter again");
            }
            PlanField::NewName | PlanField::PeerUrls | PlanField::Version | PlanField::Quota => {
                self.focus = next_field(&self.fields(), self.focus, 1);
            }
            PlanField::Keep if self.required_name().is_some() => self.focus = PlanField::Name,
            PlanField::MoveLeader | PlanField::SnapshotFirst | PlanField::Source | PlanField::Verify => {
                self.toggle();
            }
            PlanField::Keep | PlanField::Name | PlanField::Run => {
                if let Some(reason) = self.blocked_reason() {
                    return DialogResult::Refused(reason);
                }
                if self.focus != PlanField::Run {
                    self.focus = PlanField::Run;
                } else if is_new {
                    return DialogResult::Confirmed;
                } else {
                    return refused("not started: release enter, and press it again");
                }
            }
        }
        DialogResult::Open
    }

    /// Returns the name that confirms the plan. The result is `None` if no name is needed, or if a check blocks the plan.
    pub(crate) fn required_name(&self) -> Option<&str> {
        self.plan.required_name().filter(|_| self.plan.blocking_checks().next().is_none())
    }

    /// Returns why the plan cannot start now, in at most [`MAX_REASON`] columns and the name. The checks say more.
    pub(crate) fn blocked_reason(&self) -> Option<String> {
        if self.keep.as_ref().is_some_and(|k| k.value().parse::<u64>().is_err()) {
            return Some("enter how many revisions to keep".into());
        }
        if let Some(check) = self.plan.checks.iter().find(|c| c.result == CheckResult::Block) {
            return Some(format!("blocked: {}", self.shorten(check)));
        }
        if self.plan.steps.is_empty() {
            let revisions = revision_count(&self.context.view).filter(|_| self.keep.is_some());
            return Some(match revisions {
                Some(n) => format!("there are only {} revisions: keep fewer", thousands(n)),
                None => "there is nothing to do".to_owned(),
            });
        }
        let name = self.required_name()?;
        match self.typed.value().trim() {
            typed if typed == name => None,
            "" => Some(format!("type {name} first")),
            _ => Some(format!("the name is not {name}")),
        }
    }

    /// Returns the short form of a check that blocks the plan.
    fn shorten(&self, check: &PreflightCheck) -> String {
        let voters = self.context.view.members.iter().filter(|m| m.is_voter() && !m.state.is_healthy());
        let unhealthy: Vec<_> = voters.map(|m| format!("{} is {}", m.label(), m.state.label())).collect();
        let members = unhealthy.join(", ");
        if check.is_quorum_block && !members.is_empty() {
            let count = format!("{} members are not healthy", unhealthy.len());
            return if members.chars().count() <= MAX_REASON { members } else { count };
        }
        let clause = check.line.split([':', ';']).next().unwrap_or_default();
        if clause.chars().count() <= MAX_REASON {
            clause.to_owned()
        } else {
            "the reason is above".to_owned()
        }
    }

    /// Returns how many revisions a compaction to this one removes. The result is `None` if the compact revision is unknown.
    pub(crate) fn removed_revisions(&self, to: Revision) -> Option<u64> {
        u64::try_from(to.0.saturating_sub(self.context.view.compact_revision?.0)).ok()
    }

    fn toggle(&mut self) -> bool {
        match (self.focus, &mut self.request) {
            (PlanField::MoveLeader, PlanRequest::Defragment(options)) => {
                options.move_leader = !options.move_leader;
            }
            (PlanField::SnapshotFirst, request) => {
                self.snapshot_first = !self.snapshot_first;
                if let PlanRequest::RecoverNoSpace { directory, .. }
                | PlanRequest::Delete(DeleteRequest { directory, .. }) = request
                {
                    *directory = self.snapshot_first.then(|| self.context.snapshots.clone());
                }
            }
            (PlanField::Verify, PlanRequest::Snapshot { verify, .. }) => {
                *verify = if *verify == VerifyLevel::Full { VerifyLevel::Fast } else { VerifyLevel::Full };
            }
            (PlanField::Source, _) => return self.next_source(),
            _ => return false,
        }
        self.typed = Input::default();
        self.replan();
        true
    }

    /// Returns the member that the snapshot is saved from.
    pub fn source(&self) -> Option<&MemberView> {
        let source = self.plan.steps.iter().find_map(|s| match s.action {
            StepAction::Snapshot { member, .. } => Some(member),
            _ => None,
        });
        self.context.view.member(source?)
    }

    /// Selects the next responding member for the snapshot.
    fn next_source(&mut self) -> bool {
        let now = self.source().and_then(|m| m.id);
        let view = &self.context.view;
        let responding: Vec<_> = view
            .members
            .iter()
            .filter(|m| m.listed && m.state.is_responding())
            .filter_map(|m| m.id)
            .collect();
        let at = responding.iter().position(|id| Some(*id) == now).map_or(0, |at| at + 1);
        let next = responding.get(at).or(responding.first()).copied();
        if let PlanRequest::Snapshot { member, .. } = &mut self.request {
            *member = next;
        }
        self.replan();
        true
    }

    fn insert(&mut self, request: InputRequest) {
        match self.focus {
            PlanField::Name => {
                self.typed.handle(request);
            }
            PlanField::NewName | PlanField::PeerUrls => {
                let is_name = self.focus == PlanField::NewName;
                let input = if is_name { &mut self.new_name } else { &mut self.peer_urls };
                let (Some(input), PlanRequest::Member(change)) = (input, &mut self.request) else { return };
                input.handle(request);
                let urls = input.value().split(',').map(|url| url.trim().to_owned()).collect();
                match change {
                    MemberRequest::Add { new, .. } | MemberRequest::Replace { new, .. } if is_name => {
                        input.value().trim().clone_into(&mut new.name);
                    }
                    MemberRequest::Add { new, .. } | MemberRequest::Replace { new, .. } => {
                        new.peer_urls = urls;
                    }
                    MemberRequest::Update { peer_urls, .. } => *peer_urls = urls,
                    _ => {}
                }
                self.typed = Input::default();
                self.replan();
            }
            PlanField::Version | PlanField::Quota => {
                let Some((version, quota)) = &mut self.goal else { return };
                let input = if self.focus == PlanField::Version { version } else { quota };
                input.handle(request);
                self.typed = Input::default();
                self.replan();
            }
            PlanField::Keep => {
                if matches!(request, InputRequest::InsertChar(c) if !c.is_ascii_digit()) {
                    return;
                }
                if let Some(keep) = &mut self.keep {
                    keep.handle(request);
                    // If the text is not a number, the plan keeps all revisions. `blocked_reason` then refuses to
                    // start it.
                    let n = keep.value().parse().unwrap_or(u64::MAX);
                    // The name was typed for another plan.
                    self.typed = Input::default();
                    match &mut self.request {
                        PlanRequest::Compact(k) => *k = KeepRevisions::Last(n),
                        PlanRequest::RecoverNoSpace { keep, .. } => *keep = n,
                        _ => {}
                    }
                    self.replan();
                }
            }
            _ => {}
        }
    }
}

/// This many columns are free beside the button "Start".
const MAX_REASON: usize = 38;

/// If the compact revision is unknown, the cluster was probably never compacted. The plan assumes the same.
fn revision_count(view: &ClusterView) -> Option<u64> {
    let compacted = view.compact_revision.map_or(0, |r| r.0.max(0));
    u64::try_from(view.revision?.0.saturating_sub(compacted)).ok()
}

/// Returns how many revisions a compaction keeps by default. It keeps fewer if the cluster has no more than the usual
/// number, because otherwise nothing would be removed.
pub fn revisions_to_keep(view: &ClusterView) -> u64 {
    let mut keep = 1_000;
    while keep > 1 && revision_count(view).is_some_and(|count| count <= keep) {
        keep /= 10;
    }
    keep
}
