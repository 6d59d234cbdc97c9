//! What each cause in etcd's log means, and what to do about it. The texts are in `assets/etcd-causes.toml`.
//!
//! A log line is the past. So [`LogError::advice`] starts with the look that decides, and its repair has a
//! condition. A caller that has tested the cause on this host takes [`Cause::repair`] instead.

mod steps;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;

use self::steps::{CauseStep, join_steps};
use super::change::{Change, harmless};
use super::installation::Procedure;
use super::next_step::{Means, NextStep};
use crate::model::installation::Installation;
use crate::model::log::entry::{EntryLevel, LogEntry};
use crate::model::log::{Cause, LogError, WarningGroup};
use crate::model::{NamedMember, Part, Sentence, Severity, sentence};

#[expect(clippy::expect_used, reason = "the file is part of the program, and a test reads it")]
static ROWS: LazyLock<BTreeMap<Cause, CauseRow>> = LazyLock::new(|| {
    let rows = toml::from_str(include_str!("../../assets/etcd-causes.toml"));
    let mut rows: BTreeMap<_, CauseRow> =
        rows.map_err(|error| error.to_string()).expect("assets/etcd-causes.toml");
    for row in rows.values_mut() {
        row.text = Sentence::from_template(&row.template, |pronoun| Some(pronoun.into())).to_string();
    }
    rows
});

impl Cause {
    /// Returns the texts and the limits of this cause.
    pub fn row(self) -> &'static CauseRow {
        &ROWS[&self]
    }

    /// Returns the text of its row with the name of a member.
    pub fn describe(self, member: &NamedMember) -> Sentence {
        let row = self.row();
        if row.template == row.text {
            return sentence!("{} reports that {}", member, &row.text);
        }
        with_member(&row.template, member)
    }

    /// Like [`Self::describe`], in the past tense.
    pub(crate) fn describe_past(self, member: &NamedMember) -> Sentence {
        match &self.row().past {
            Some(template) => with_member(template, member),
            None => sentence!("{} logged the error \"{}\"", member, &self.row().text),
        }
    }

    /// Returns [`LogError::advice`] without the arguments that only an error has.
    pub fn advice(self, installation: &Installation) -> Option<NextStep> {
        LogError { known: Some(self), quote: "".into() }.advice(installation)
    }

    /// Returns the repair without its look and its condition, or `None` if it depends on the other members.
    pub fn repair(self, installation: &Installation) -> Option<Change> {
        self.repair_for(installation, None)
    }

    fn repair_for(self, installation: &Installation, error: Option<&LogError>) -> Option<Change> {
        let join = |steps: &'static [CauseStep]| {
            let repair = join_steps(steps, installation, error);
            if self.row().has_start { repair.with_start() } else { repair }
        };
        match &self.row().remedy {
            Remedy::OnHost(steps) | Remedy::OnPeer(steps) => Some(join(steps)),
            Remedy::MayReplace(steps) => {
                let manual = installation.manual(Procedure::Replace).map(NextStep::from);
                Some(join(steps).then(manual.unwrap_or_default()))
            }
            Remedy::Flags { by_user, by_distribution } => {
                Some(join(installation.by_owner(by_user, by_distribution)))
            }
            Remedy::NewData | Remedy::Membership | Remedy::OneCluster | Remedy::UnknownCluster => None,
        }
    }

    /// Returns whether this cause explains an exit, even if the data looks damaged.
    pub fn rules_out_damage(self) -> bool {
        !self.row().remedy.needs_new_data() && !matches!(self, Self::SuspectData | Self::FileError)
    }
}

fn with_member(template: &str, member: &NamedMember) -> Sentence {
    Sentence::from_template(template, |pronoun| {
        Some(if pronoun == "its" { sentence!("{}'s", member) } else { member.into() })
    })
}

impl LogError {
    /// Returns the steps that decide whether this error still holds. Many causes have none.
    pub fn look(&self, installation: &Installation) -> NextStep {
        let Some(cause) = self.known else { return NextStep::default() };
        // A test checks that no look needs this basis.
        let look = join_steps(&cause.row().look, installation, Some(self)).measured();
        if matches!(cause.row().remedy, Remedy::OnPeer(_)) && installation.row().can_inspect_host {
            return look.then(installation.diagnose_advice("the host of that member"));
        }
        look
    }

    /// Returns the look, and then the repair with its condition.
    /// Returns `None` if the cause is unknown, or if the repair depends on the other members.
    pub fn advice(&self, installation: &Installation) -> Option<NextStep> {
        let cause = self.known?;
        let repair = cause.repair_for(installation, Some(self))?;
        let repair = match &cause.row().condition {
            Some(condition) => repair.only_if(condition),
            // A test checks that only a row with `is_certain` has a step that needs this basis.
            None => repair.measured(),
        };
        Some(self.look(installation).then(repair))
    }
}

/// The texts and the limits of a [`Cause`].
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CauseRow {
    /// A sentence about the member, such as "its disk is slow".
    #[serde(skip)]
    pub text: String,
    /// The same, with `{it}` or `{its}` where the name of the member fits.
    #[serde(rename = "text")]
    template: String,
    /// The template in the past tense. It always has the member.
    past: Option<String>,
    /// The state of a member that runs and logs it, such as `slow disk`.
    pub label: Option<String>,
    #[serde(default)]
    look: Vec<CauseStep>,
    /// The result of the look for which the first step of the remedy is right.
    condition: Option<String>,
    /// Whether the error has only one cause, so that the remedy needs no condition.
    #[serde(default)]
    pub is_certain: bool,
    pub remedy: Remedy,
    /// Whether a step of the remedy starts this member.
    #[serde(default)]
    has_start: bool,
    /// A finding shows their values and files, and those of the flags in its steps.
    #[serde(default)]
    pub settings: Vec<String>,
    pub kind: CauseKind,
    /// The highest severity of a finding.
    pub severity: Severity,
    /// Fewer lines give no finding.
    #[serde(default = "one_line")]
    pub min_lines: u32,
}

const fn one_line() -> u32 {
    1
}

/// What a [`Cause`] does to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CauseKind {
    /// etcd usually exits.
    Exit,
    /// etcd keeps running, but it cannot work with the other members.
    Join,
    /// The problem stays or returns until the user acts.
    Lasting,
    /// A normal start, restart or election has the same lines, so they count only while they go on.
    Passing,
    /// etcd comments on its settings at each start.
    Advice,
    Noise,
}

/// Kind of repair that an error needs.
#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Remedy {
    /// The data is good. The steps are for the host of the member.
    OnHost(Vec<CauseStep>),
    /// The same for flags that a distribution writes by itself.
    Flags { by_user: Vec<CauseStep>, by_distribution: Vec<CauseStep> },
    /// The last step replaces the member, so the manual of a distribution follows it.
    MayReplace(Vec<CauseStep>),
    /// The cause is on the host of another member.
    OnPeer(Vec<CauseStep>),
    /// The member cannot use its data. The repair depends on the other members.
    NewData,
    /// The cluster does not list the member any more.
    Membership,
    /// The members must become one cluster again.
    OneCluster,
    /// An etcd outside the member list sends to the member. Either cluster can have the right data.
    UnknownCluster,
}

impl Remedy {
    /// Returns whether etcd cannot start with its present data.
    pub const fn needs_new_data(&self) -> bool {
        matches!(self, Self::NewData | Self::Membership)
    }
}

impl LogEntry {
    /// Returns whether this line ends etcd, or reports a failure that can end it.
    pub fn is_failure(&self) -> bool {
        let can_end =
            |cause: Cause| cause.row().kind == CauseKind::Exit || cause == Cause::DefragmentationFails;
        self.level == EntryLevel::Fatal || self.cause.is_some_and(can_end)
    }

    /// Returns a text such as `its disk is slow`. It is empty for a message that is not in the table.
    pub fn meaning(&self) -> &'static str {
        match self.cause {
            // etcd warns with this line after a request that has taken over 300 ms.
            Some(Cause::Noise) if self.text.raw().starts_with("request stats") => "slow request",
            Some(cause) => &cause.row().text,
            None => "",
        }
    }
}

impl WarningGroup {
    /// Returns its message. A pattern with `*` is not for the user, so its cause stands for it.
    pub(crate) fn describe_message(&self) -> String {
        match self.cause {
            Some(cause) if cause != Cause::Internal && self.message.raw().contains('*') => {
                cause.row().text.clone()
            }
            _ => self.message.to_string().replace('*', "..."),
        }
    }
}

/// Returns the next step for a member whose OOM kill the kernel or the kubelet has reported.
pub(crate) fn more_memory_advice() -> NextStep {
    Cause::OutOfMemory.repair(&Installation::default()).map_or_default(Change::measured)
}

/// Returns the steps for [`Cause::MemberListDiffers`] where etcdtop has not compared the two lists.
/// The cluster has answered the member, so it needs no recovery.
pub(crate) fn member_list_advice(installation: &Installation) -> NextStep {
    let compare = harmless!("compare the member list with the peer URLs that the new member starts with")
        .by_shell("etcdtop member list")
        .on("a member that runs");
    let add = installation
        .repair_step(Procedure::Replace, "add it", Means::Offline("member add --help".into()))
        .only_if("if the list lacks the new member");
    let correct = installation.by_owner(
        sentence!("make {} equal to the list", Part::Flag("initial-cluster".into())),
        "let it join again, so that it gets the present list".into(),
    );
    let correct = Change::new(correct).only_if("if it is listed and has never started");
    // A start without data under an old id would lose the votes and the entries of that member.
    let find_data = harmless!("find its data, and do not start it empty").only_if("if it has run before");
    compare.then(add).then(correct).then(find_data)
}

#[cfg(test)]
mod tests;
