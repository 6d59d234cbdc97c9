//! The columns of the table of installations.

use super::manuals::Manuals;
use crate::advice::change::Change;
use crate::advice::guide::GuideLine;
use crate::advice::next_step::NextStep;

pub type Guide = &'static [GuideLine<&'static str>];

type Steps = fn() -> NextStep;

/// Returns the step after a look at a log or at events.
pub(super) fn correct_error() -> NextStep {
    Change::new("correct its cause").only_if("if that shows an error")
}

/// The words and paths of one kind of installation.
///
/// A text is part of a sentence, and has no full stop. Texts and guides can have the placeholders of
/// [`Installation`](super::Installation), `{kind}`, `{config}`, `{data_dir_variable}`, and those that their column names.
#[derive(Debug)]
pub struct InstallationRow {
    /// Name in messages.
    pub name: &'static str,
    /// `None` if the kind has no usual data directory on the host.
    pub data_dir: Option<&'static str>,
    /// Whether etcdtop can run on the host of a member and find it there.
    pub can_inspect_host: bool,
    pub repairs: Repairs,
    pub read_log: Steps,
    /// A command that writes the log to its standard output.
    pub print_log: Option<&'static str>,
    /// The next step if something stops etcd again and again.
    pub find_stopper: Steps,
    /// etcd must stay stopped after this step.
    pub(super) stop: fn() -> Change,
    /// Undoes `stop`.
    pub start: Steps,
    /// Replaces `start` for a static pod whose manifest is in place.
    pub check_kubelet: Option<Steps>,
    /// Changes settings of etcd. It names them as `{flags}`, `{variables}`, `{arguments}` or `{entries}`: see
    /// [`AdvisedSetting`](crate::advice::setting::AdvisedSetting).
    pub set_flag: &'static str,
    /// Starts a member without data, after its old entry was removed. It follows the list of flags.
    /// Empty with [`Repairs::Manual`].
    pub rejoin: Guide,
    /// The sentence before the variables that can replace these flags.
    pub rejoin_variables: Option<&'static str>,
    /// Whether a removed member without data can start a cluster of its own.
    pub may_start_empty: bool,
    /// How the distribution removes a member for good.
    pub remove_member: Option<&'static str>,
    /// `{certificate}` is kubeadm's name for it.
    pub(super) renew_certificates: fn() -> Change,
    /// The setting that limits the open files of etcd.
    pub file_limit: &'static str,
    /// Where `/metrics` are if the client port serves only gRPC. `*` is the host of the member.
    pub metrics_url: Option<&'static str>,
    /// The program that has etcd built in.
    /// The memory and the open files in `/metrics` are those of that whole program.
    pub embedded_in: Option<&'static str>,
    /// The reason why no host can reach the client ports of the other members.
    pub hidden_members: Option<&'static str>,
}

/// How a member is replaced, a lost quorum is recovered, and a snapshot is restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repairs {
    /// etcdtop changes the members, and writes the new data directory.
    Etcdtop,
    /// etcdtop changes the members, and cannot reach the files. The user follows this guide for a restore,
    /// which also ends a lost quorum. `{file}` is the snapshot, and `{members}` the initial cluster.
    /// A line with `{name}` and `{peer_urls}` is printed for each member.
    Guided { restore: Guide },
    /// The installation manages its members. Findings name its manual, and the three plans refuse.
    Manual(&'static Manuals),
}
