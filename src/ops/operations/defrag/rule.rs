//! The rules of etcd-defrag, such as `dbQuotaUsage > 0.8 || dbSize - dbSizeInUse > 200*1024*1024`, with the
//! same variables and operators. Numbers are 64-bit floats, as there. `dbFragmented` is our addition.
//!
//! No crate fits: evalexpr is AGPL, fasteval and meval are unmaintained, and exmex 0.20 has no `!` and
//! evaluates the rule above wrongly, because its `||` does not bind weaker than `>`.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::diagnose::signals::thresholds::fragmentation;
use crate::model::member::DEFAULT_QUOTA;
use crate::model::{Bytes, MemberView, Quota};

/// A condition on the sizes of a member. Journals store its text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct DefragRule(String);

/// A text that is not a rule. `at` is the position of the problem, in bytes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "rule {text:?}, at {at}: {reason}; the variables are dbSize, dbSizeInUse, dbSizeFree, dbQuota, \
     dbQuotaUsage, dbFragmented"
)]
pub struct DefragRuleError {
    text: String,
    at: usize,
    reason: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Variables {
    size: Bytes,
    in_use: Bytes,
    /// `None` without a limit.
    quota: Option<Bytes>,
}

#[derive(Clone, Copy, Debug)]
enum RuleValue {
    Number(f64),
    Truth(bool),
}

use RuleValue::{Number, Truth};

/// The operators by precedence, the weakest first. `<=` must come before `<`.
const LEVELS: [&[&str]; 6] =
    [&["||"], &["&&"], &["==", "!="], &["<=", ">=", "<", ">"], &["+", "-"], &["*", "/", "%"]];

/// `None` if the operator does not accept values of these types.
#[allow(clippy::float_cmp)] // what the rule says
fn apply_operator(left: RuleValue, operator: &str, right: RuleValue) -> Option<RuleValue> {
    Some(match (left, operator, right) {
        (Truth(a), "||", Truth(b)) => Truth(a || b),
        (Truth(a), "&&", Truth(b)) => Truth(a && b),
        (Truth(a), "==", Truth(b)) => Truth(a == b),
        (Truth(a), "!=", Truth(b)) => Truth(a != b),
        (Number(a), "==", Number(b)) => Truth(a == b),
        (Number(a), "!=", Number(b)) => Truth(a != b),
        (Number(a), "<", Number(b)) => Truth(a < b),
        (Number(a), "<=", Number(b)) => Truth(a <= b),
        (Number(a), ">", Number(b)) => Truth(a > b),
        (Number(a), ">=", Number(b)) => Truth(a >= b),
        (Number(a), "+", Number(b)) => Number(a + b),
        (Number(a), "-", Number(b)) => Number(a - b),
        (Number(a), "*", Number(b)) => Number(a * b),
        (Number(a), "/", Number(b)) => Number(a / b),
        (Number(a), "%", Number(b)) => Number(a % b),
        _ => return None,
    })
}

/// Limits the recursion, so that no text can overflow the stack.
const MAX_DEPTH: usize = 64;
/// The limit is in bytes. A recording can have any rule, and the engine evaluates it often.
const MAX_LENGTH: usize = 1_000;

/// Computes the value while it reads the text. Whether a text is a rule does not depend on the variables.
struct RuleParser<'a> {
    text: &'a str,
    variables: &'a Variables,
    at: usize,
    depth: usize,
}

impl RuleParser<'_> {
    fn fail<T>(&self, reason: &str) -> Result<T, DefragRuleError> {
        Err(DefragRuleError { text: self.text.into(), at: self.at, reason: reason.into() })
    }

    fn rest(&mut self) -> &str {
        self.at = self.text.len() - self.text[self.at..].trim_start().len();
        &self.text[self.at..]
    }

    fn skip(&mut self, token: &str) -> bool {
        let is_next = self.rest().starts_with(token);
        self.at += if is_next { token.len() } else { 0 };
        is_next
    }

    fn rule(&mut self) -> Result<bool, DefragRuleError> {
        if self.text.len() > MAX_LENGTH {
            return self.fail(&format!("it is longer than {MAX_LENGTH} bytes"));
        }
        let value = self.level(0)?;
        if !self.rest().is_empty() {
            return self.fail("an operator is missing");
        }
        match value {
            Truth(is_true) => Ok(is_true),
            // A number would be true for every member for which it is not 0.
            Number(_) => self
                .fail("this is a number, not a condition: a comparison is missing, such as > 200*1024*1024"),
        }
    }

    fn level(&mut self, level: usize) -> Result<RuleValue, DefragRuleError> {
        let Some(operators) = LEVELS.get(level) else { return self.unary() };
        let mut left = self.level(level + 1)?;
        while let Some(operator) = operators.iter().find(|token| self.skip(token)) {
            let right = self.level(level + 1)?;
            let Some(value) = apply_operator(left, operator, right) else {
                return self
                    .fail("numbers and conditions are mixed: compare numbers with < <= > >= == or !=");
            };
            left = value;
        }
        Ok(left)
    }

    fn unary(&mut self) -> Result<RuleValue, DefragRuleError> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return self.fail("too many nested operators");
        }
        let value = if self.skip("!") {
            match self.unary()? {
                Truth(inner) => Truth(!inner),
                Number(_) => return self.fail("! needs a condition, such as !(dbSize > 1)"),
            }
        } else if self.skip("-") {
            match self.unary()? {
                Number(inner) => Number(-inner),
                Truth(_) => return self.fail("- needs a number"),
            }
        } else if self.skip("(") {
            let inner = self.level(0)?;
            if !self.skip(")") {
                return self.fail("a ) is missing");
            }
            inner
        } else {
            self.word()?
        };
        self.depth -= 1;
        Ok(value)
    }

    /// Reads a number, a variable, `true` or `false`.
    fn word(&mut self) -> Result<RuleValue, DefragRuleError> {
        let Variables { size, in_use, quota } = *self.variables;
        let is_fragmented = fragmentation(size, in_use, quota).is_some();
        let size = size.as_f64();
        let in_use = in_use.as_f64();
        let quota = quota.map_or(f64::INFINITY, Bytes::as_f64);
        let rest = self.rest();
        let end =
            rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '.' && c != '_').unwrap_or(rest.len());
        let word = rest[..end].to_owned();
        let value = match word.as_str() {
            "" => return self.fail("a number or a variable is missing"),
            "dbSize" => Number(size),
            "dbSizeInUse" => Number(in_use),
            "dbSizeFree" => Number(size - in_use),
            "dbQuota" => Number(quota),
            "dbQuotaUsage" => Number(size / quota),
            "dbFragmented" => Truth(is_fragmented),
            "true" => Truth(true),
            "false" => Truth(false),
            word => match word.parse() {
                Ok(number) if word.starts_with(|c: char| c.is_ascii_digit() || c == '.') => Number(number),
                _ => return self.fail(&format!("unknown word {word:?}")),
            },
        };
        self.at += end;
        Ok(value)
    }
}

impl DefragRule {
    /// Checks the syntax and the types, so that evaluating the rule cannot fail on them later.
    pub fn parse(text: &str) -> Result<Self, DefragRuleError> {
        RuleParser { text, variables: &Variables::default(), at: 0, depth: 0 }.rule()?;
        Ok(Self(text.trim().to_owned()))
    }

    fn is_true(&self, variables: &Variables) -> bool {
        // The text was checked when the rule was made.
        RuleParser { text: &self.0, variables, at: 0, depth: 0 }.rule().unwrap_or(false)
    }

    /// Returns whether the result can depend on the quota.
    pub(super) fn needs_quota(&self) -> bool {
        let mut words = self.0.split(|c: char| !c.is_ascii_alphabetic());
        words.any(|word| matches!(word, "dbQuota" | "dbQuotaUsage" | "dbFragmented"))
    }

    /// Returns `None` unless the rule is false for the member with this size in use.
    /// `quota` is assumed for a member that does not report its own.
    pub(in crate::ops) fn reason_to_skip(
        &self,
        m: &MemberView,
        in_use: Bytes,
        quota: Option<Bytes>,
    ) -> Option<String> {
        let size = m.db_size()?;
        let quota = match m.quota() {
            Quota::Unknown => quota.or(Some(DEFAULT_QUOTA)),
            known => known.bytes().or(quota),
        };
        if self.is_true(&Variables { size, in_use, quota }) {
            return None;
        }
        Some(format!("the rule {self} is false for a db size of {size} with {in_use} in use"))
    }
}

impl TryFrom<String> for DefragRule {
    type Error = DefragRuleError;
    fn try_from(text: String) -> Result<Self, DefragRuleError> {
        Self::parse(&text)
    }
}

impl fmt::Display for DefragRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn rules_in_the_documentation_of_etcd_defrag() {
        // Each example of its README, on both sides of its threshold.
        for (rule, size, in_use, quota, expected) in [
            ("dbSize > dbQuota*80/100", 81, 10, 100, true),
            ("dbSize > dbQuota*80/100", 80, 10, 100, false),
            ("dbQuotaUsage > 0.8", 81, 10, 100, true),
            ("dbQuotaUsage > 0.8", 80, 10, 100, false),
            ("dbSize - dbSizeInUse > 200*1024*1024", 300 * MIB, 99 * MIB, 0, true),
            ("dbSize - dbSizeInUse > 200*1024*1024", 300 * MIB, 100 * MIB, 0, false),
            ("dbSizeFree > 200*1024*1024", 300 * MIB, 99 * MIB, 0, true),
            ("dbQuotaUsage > 0.8 || dbSize - dbSizeInUse > 200*1024*1024", 10, 10, 12, true),
            ("dbQuotaUsage > 0.8 || dbSize - dbSizeInUse > 200*1024*1024", 10, 10, 100, false),
            ("dbSizeFree > 100*1024*1024 && dbSize > 300*1024*1024", 400 * MIB, 200 * MIB, 0, true),
            ("dbSizeFree > 100*1024*1024 && dbSize > 300*1024*1024", 250 * MIB, 50 * MIB, 0, false),
            ("!(dbSize < 10) && 2 + 3 * 4 == 14", 10, 1, 1, true),
            ("10 - 3 - 2 == 5", 1, 1, 1, true),
            ("dbFragmented", 266 * MIB, 77 * MIB, 2_048 * MIB, true),
            ("dbFragmented", 266 * MIB, 140 * MIB, 2_048 * MIB, false),
            ("dbFragmented", 85, 79, 100, true),
            ("dbFragmented", 99, 81, 100, true),
            ("dbFragmented", 92, 91, 100, false),
            ("true", 1, 1, 1, true),
        ] {
            let read = DefragRule::parse(rule).unwrap();
            let v = Variables { size: Bytes(size), in_use: Bytes(in_use), quota: Some(Bytes(quota)) };
            assert_eq!(read.is_true(&v), expected, "{rule} with {v:?}");
        }
    }

    #[test]
    fn wrong_rule_is_an_error_with_reason() {
        let texts = [
            "",
            "dbSize >",
            "dbSize dbQuota",
            "(dbSize > 1",
            "dbsize > 1",
            "1 > 2 ; rm",
            "dbSize - dbSizeInUse",
            "(dbSizeFree)",
            "dbQuotaUsage > 0.8 || dbSizeFree",
            "dbSize > dbQuota > 1",
            "!dbSize",
            "-(dbSize > 1) < 0",
        ];
        let errors = texts.map(|text| format!("{text:?}: {}", DefragRule::parse(text).unwrap_err().reason));
        insta::assert_snapshot!(errors.join("\n"));
        assert!(DefragRule::parse(&"(".repeat(100_000)).is_err());
        assert!(DefragRule::parse(&"!".repeat(100_000)).is_err());
        assert!(DefragRule::parse(&("true||".repeat(100_000) + "true")).is_err());
    }

    proptest! {
        #[test]
        fn no_text_panics(text in "[dbSizeInUsQuotag0-9.<>=!&|()*/%+ -]{0,60}") {
            let _ = DefragRule::parse(&text);
        }
    }
}
