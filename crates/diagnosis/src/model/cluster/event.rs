//! Something that has happened: a line of the Events of the dashboard, or of the last hour in a report.

use jiff::Timestamp;

use crate::model::{MemberId, MemberKey, Sentence, Severity, TimeSpan};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Time at which etcdtop noticed it.
    pub at: Timestamp,
    /// When it has happened. It covers all repeats.
    pub time: TimeSpan,
    /// Whether `time` has only bounds, such as the times of two scrapes.
    pub is_span: bool,
    /// Whether only a counter of etcd shows it.
    pub is_only_counted: bool,
    pub count: u64,
    pub severity: Severity,
    pub kind: EventKind,
    pub member: Option<MemberKey>,
    /// The line is safe to print.
    pub line: Sentence,
}

impl Event {
    /// Returns an event that was noticed at once.
    pub fn new(
        at: Timestamp,
        severity: Severity,
        kind: EventKind,
        member: Option<MemberId>,
        line: Sentence,
    ) -> Self {
        let time = TimeSpan::point(at);
        let member = member.map(MemberKey::Id);
        Self { at, time, is_span: false, is_only_counted: false, count: 1, severity, kind, member, line }
    }

    /// Returns the same event, which has happened at some moment of `time`.
    #[must_use]
    pub fn within(self, time: TimeSpan) -> Self {
        Self { time, is_span: !time.is_exact(), ..self }
    }

    pub const fn member_id(&self) -> Option<MemberId> {
        if let Some(MemberKey::Id(id)) = self.member { Some(id) } else { None }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum EventKind {
    Verdict,
    Leader,
    Member,
    /// The process of a member has started.
    Start,
    /// The process of a member has exited with an error.
    Exit,
    /// A member was added or removed, or changed its name or version.
    Membership,
    Alarm,
    Finding,
    Operation,
    /// The clock of this host was set.
    Clock(jiff::SignedDuration),
    LeasesExpired(u64),
    ProposalsFailed(u64),
}
