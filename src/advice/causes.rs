//! What each cause in etcd's log means, and what to do about it. The texts are in `assets/etcd-causes.toml`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;

use super::installation::Procedure;
use super::next_step::NextStep;
use crate::model::installation::Installation;
use crate::model::log::entry::{EntryLevel, LogEntry};
use crate::model::log::{Cause, WarningGroup};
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
    pub(crate) fn describe(self, member: &NamedMember) -> Sentence {
        let row = self.row();
        if row.template == row.text {
            return sentence!("{} reports that {}", member, &row.text);
        }
        Sentence::from_template(&row.template, |pronoun| {
            Some(if pronoun == "its" { sentence!("{}'s", member) } else { member.into() })
        })
    }

    /// Returns the next step, or `None` if it depends on the other members.
    pub fn advice(self, installation: &Installation) -> Option<NextStep> {
        match &self.row().remedy {
            Remedy::OnPeer(steps) if installation.row().can_inspect_host => {
                Some(join_steps(steps).then(installation.diagnose_advice("the host of that member")))
            }
            Remedy::OnHost(steps) | Remedy::OnPeer(steps) => Some(installation.steps(join_steps(steps), &[])),
            Remedy::MayReplace(steps) => {
                let manual = installation.manual(Procedure::Replace).map(NextStep::from);
                Some(join_steps(steps).then(manual.unwrap_or_default()))
            }
            Remedy::Flags { by_user, by_distribution } => {
                Some(join_steps(installation.by_owner(by_user, by_distribution).as_slice()))
            }
            Remedy::NewData | Remedy::Membership | Remedy::OneCluster | Remedy::UnknownCluster => None,
        }
    }

    /// Returns whether this cause explains an exit, even if the data looks damaged.
    pub fn rules_out_damage(self) -> bool {
        !self.row().remedy.needs_new_data() && !matches!(self, Self::SuspectData | Self::FileError)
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
    pub remedy: Remedy,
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

/// A step of a [`Remedy`].
#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(untagged, deny_unknown_fields)]
pub enum CauseStep {
    Advice(String),
    Shell { host: Option<String>, text: String, shell: String },
    Etcdtop { text: String, etcdtop: String },
}

fn join_steps(steps: &[CauseStep]) -> NextStep {
    let steps = steps.iter().map(|step| match step {
        CauseStep::Advice(text) => NextStep::from(with_flags(text)),
        CauseStep::Shell { host: None, text, shell } => NextStep::shell(text, shell),
        CauseStep::Shell { host: Some(host), text, shell } => NextStep::shell(text, shell).on(host),
        CauseStep::Etcdtop { text, etcdtop } => NextStep::etcdtop(text, etcdtop),
    });
    steps.fold(NextStep::default(), NextStep::then)
}

/// A step in the table names a flag of etcd as `{--data-dir}`.
fn with_flags(template: &str) -> Sentence {
    Sentence::from_template(template, |name| Some(Part::Flag(name.strip_prefix("--")?.into()).into()))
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
    pub(crate) fn is_failure(&self) -> bool {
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
    pub fn describe_message(&self) -> String {
        match self.cause {
            Some(cause) if cause != Cause::Internal && self.message.raw().contains('*') => {
                cause.row().text.clone()
            }
            _ => self.message.to_string().replace('*', "..."),
        }
    }
}

/// Returns the next step for a member that ran out of memory.
pub fn more_memory_advice() -> NextStep {
    Cause::OutOfMemory.advice(&Installation::default()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use strum::IntoEnumIterator;

    use super::*;

    #[test]
    fn pattern_of_a_message_is_not_shown() {
        let mut group =
            WarningGroup { message: "raft.node: * lost leader *".into(), ..WarningGroup::default() };
        assert_eq!(group.describe_message(), "raft.node: ... lost leader ...");
        group.cause = Some(Cause::LeaderChanges);
        assert_eq!(group.describe_message(), Cause::LeaderChanges.row().text);
    }

    #[test]
    fn each_cause_has_a_row() {
        for cause in Cause::iter() {
            assert!(ROWS.contains_key(&cause), "assets/etcd-causes.toml needs [{}]", <&str>::from(cause));
        }
    }
}
