//! Keeps a step that stops, changes or removes something from being printed on a guess.
//!
//! There are two ways to a [`NextStep`]:
//!
//! | the step | is built with | needs |
//! |---|---|---|
//! | looks, waits, keeps or saves something, or starts a member whose data is good | [`harmless!`] | nothing |
//! | stops, changes or removes something | [`Change`] | a checked cause, or a condition in its text |
//!
//! Example: the log says that a port is in use. If this host shows the process at that port now, the step is
//! `Change::new("stop process 812").measured()`. With only the log, it is
//! `harmless!("find the process")`, and then `Change::new("stop it").only_if("if it is not etcd")`.

use super::next_step::{Action, Basis, Means, NextStep, StepId};
use crate::model::Sentence;

/// Returns a [`NextStep`] that needs no cause. The arguments are those of `sentence!`.
///
/// The text must start with a verb such as "check", "wait" or "save". Any other text does not compile.
#[macro_export]
macro_rules! harmless {
    ($format:literal $(, $part:expr)* $(,)?) => {{
        const { assert!($crate::advice::verbs::is_harmless($format), "this step needs a `Change`") };
        #[allow(clippy::disallowed_methods, reason = "the assertion has checked the text")]
        $crate::advice::next_step::NextStep::unchecked($crate::model::sentence!($format $(, $part)*))
    }};
}
pub use harmless;

/// Steps of which at least one stops, changes or removes something.
///
/// They cannot be shown until [`measured`](Self::measured), [`only_if`](Self::only_if) or
/// [`continue_only_if`](Self::continue_only_if) says why they are right.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct Change(NextStep);

impl Change {
    /// Returns one step without a command. See [`Instruction::text`](super::next_step::Instruction::text).
    #[expect(clippy::disallowed_methods, reason = "the step leaves this type only with a basis")]
    pub fn new(text: impl Into<Sentence>) -> Self {
        Self(NextStep::unchecked(text.into()).replace_basis(Basis::Harmless, Basis::Measured))
    }

    /// Sets how the user does the last step.
    pub fn by(self, means: Means) -> Self {
        Self(self.0.by(means))
    }

    /// See [`NextStep::by_shell`].
    pub fn by_shell(self, command: impl Into<String>) -> Self {
        Self(self.0.by_shell(command))
    }

    /// See [`NextStep::by_etcdtop`].
    pub fn by_etcdtop(self, arguments: impl Into<String>) -> Self {
        Self(self.0.by_etcdtop(arguments))
    }

    /// See [`NextStep::by_offline`].
    pub(crate) fn by_offline(self, arguments: impl Into<String>) -> Self {
        Self(self.0.by_offline(arguments))
    }

    /// See [`NextStep::by_action`].
    pub fn by_action(self, action: Action) -> Self {
        Self(self.0.by_action(action))
    }

    /// Adds steps at the end.
    pub fn then(self, later: impl Into<Self>) -> Self {
        Self(self.0.then(later.into().0))
    }

    /// See [`NextStep::then_one_of`].
    pub(crate) fn then_one_of(self, choices: Vec<Self>) -> Self {
        Self(self.0.then_one_of(choices.into_iter().map(|choice| choice.0).collect()))
    }

    /// Sets the host of the steps that have none.
    pub fn on(self, host: impl Into<Sentence>) -> Self {
        Self(self.0.on(host))
    }

    /// See [`NextStep::with_start`].
    pub(crate) fn with_start(self) -> Self {
        Self(self.0.with_start())
    }

    /// See [`NextStep::with_id`].
    pub(super) fn with_id(self, id: StepId) -> Self {
        Self(self.0.with_id(id))
    }

    /// Replaces the placeholders in steps from a table.
    pub(super) fn fill(self, fill: impl Fn(&str) -> String) -> Self {
        Self(self.0.fill(fill))
    }

    /// Returns the steps for a cause that etcdtop has measured now.
    /// An alarm, the member list and the metrics of a remote member count. A log line counts only if its
    /// error has one cause, and this host cannot test that again.
    pub fn measured(self) -> NextStep {
        self.0
    }

    /// Returns the steps with a condition such as `if it is not etcd` at the start of the first one.
    /// The look that decides belongs before them.
    pub fn only_if(self, condition: impl Into<Sentence>) -> NextStep {
        self.0.replace_basis(Basis::Measured, Basis::Conditional).only_if(condition)
    }

    /// Returns the steps after the step "continue only if `condition`".
    pub fn continue_only_if(self, condition: impl Into<Sentence>) -> NextStep {
        NextStep::gate(condition).then(self.0.replace_basis(Basis::Measured, Basis::Conditional))
    }
}

/// Steps that have their basis can be a part of a change.
impl From<NextStep> for Change {
    fn from(steps: NextStep) -> Self {
        Self(steps)
    }
}
