//! Turns a value into text for people, and finds the difference between two values.

use std::time::{Duration, Instant};

use itertools::Itertools;
use serde::de::IgnoredAny;
use similar::algorithms::{Capture, Compact, Replace, myers};

use crate::kubernetes::{decode_object, to_yaml};
use crate::model::keys::is_kubernetes_object;
use crate::model::text::printable_lines;
use crate::model::units::quantity;

/// The hex dump of a larger value ends here.
const MAX_HEX_BYTES: usize = 1 << 20;
/// A longer row would not fit beside the list at 80 columns.
const HEX_ROW_BYTES: usize = 8;
/// Deeper JSON gets no more indentation, which would make the text grow with the square of the value.
const MAX_INDENT: usize = 32;
/// After this time, the difference is still right, but it may have unchanged lines.
const DIFF_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
pub enum ValueFormat {
    #[strum(to_string = "text")]
    Text,
    #[strum(to_string = "JSON")]
    Json,
    #[strum(to_string = "YAML")]
    Yaml,
    #[strum(to_string = "hex")]
    Hex,
}

/// Lines that are safe to print. Without `Debug`, so that they never reach a log.
#[derive(Clone)]
pub struct ValueText {
    pub format: ValueFormat,
    pub text: String,
}

impl ValueText {
    pub fn new(value: &[u8]) -> Self {
        if let Some(text) = to_object_yaml(value) {
            return Self { format: ValueFormat::Yaml, text };
        }
        let Some(text) = as_text(value) else {
            return Self { format: ValueFormat::Hex, text: hex_dump(value) };
        };
        if text.trim_start().starts_with(['{', '[']) && serde_json::from_str::<IgnoredAny>(text).is_ok() {
            return Self {
                format: ValueFormat::Json,
                text: printable_lines(&indent_json(text)).into_owned(),
            };
        }
        Self { format: ValueFormat::Text, text: printable_lines(text).into_owned() }
    }

    fn lines(&self) -> Vec<&str> {
        let mut lines = self.text.lines().collect_vec();
        if self.format == ValueFormat::Text && self.text.ends_with('\n') {
            lines.push("(a line feed at the end)");
        }
        lines
    }

    /// Returns the changed lines after `+` or `-`, each group with three unchanged lines around it.
    /// The result is empty if the texts are equal.
    pub fn difference_from(&self, old: &Self) -> String {
        let old_lines = old.lines();
        let new_lines = self.lines();
        // `TextDiff` would add each algorithm of that library to the program.
        let mut changes = Compact::new(Replace::new(Capture::new()), &old_lines, &new_lines);
        let old_range = 0..old_lines.len();
        let new_range = 0..new_lines.len();
        let deadline = Some(Instant::now() + DIFF_TIMEOUT);
        let Ok(()) =
            myers::diff_deadline(&mut changes, &old_lines, old_range, &new_lines, new_range, deadline);
        let groups = changes.into_inner().into_inner().into_grouped_ops(3);
        let mut groups = groups.iter().map(|group| {
            let changes = group.iter().flat_map(|operation| operation.iter_changes(&old_lines, &new_lines));
            changes.map(|change| format!("{} {}\n", change.tag(), change.value())).join("")
        });
        groups.join("  ...\n")
    }
}

/// A damaged object in protobuf can be valid UTF-8, but it has a zero byte.
pub fn as_text(value: &[u8]) -> Option<&str> {
    str::from_utf8(value).ok().filter(|text| !text.contains('\0'))
}

fn to_object_yaml(value: &[u8]) -> Option<String> {
    if !is_kubernetes_object(value) {
        return None;
    }
    let object = decode_object(value).ok()?;
    let yaml = to_yaml(&object.json).ok()?;
    if object.unknown_fields.is_empty() {
        return Some(yaml);
    }
    let fields = quantity(object.unknown_fields.len() as u64, "field");
    Some(format!("# without {fields} that etcdtop does not know\n{yaml}"))
}

/// Changes only the space between the tokens of valid JSON. A parser would sort the fields and round the numbers.
fn indent_json(json: &str) -> String {
    let mut text = String::with_capacity(json.len());
    let mut depth = 0_usize;
    let mut chars = json.chars();
    while let Some(c) = chars.next() {
        match c {
            '"' => copy_string(&mut chars, &mut text),
            '{' | '[' if chars.as_str().trim_start().starts_with(['}', ']']) => {
                text.push(c);
                text.extend(chars.find(|end| !end.is_whitespace()));
            }
            '{' | '[' | ',' => {
                depth += usize::from(c != ',');
                text.push(c);
                start_line(&mut text, depth);
            }
            '}' | ']' => {
                depth = depth.saturating_sub(1);
                start_line(&mut text, depth);
                text.push(c);
            }
            ':' => text.push_str(": "),
            ' ' | '\t' | '\r' | '\n' => {}
            _ => text.push(c),
        }
    }
    text
}

/// `chars` is behind the opening quote.
fn copy_string(chars: &mut std::str::Chars<'_>, text: &mut String) {
    text.push('"');
    while let Some(c) = chars.next() {
        text.push(c);
        match c {
            '\\' => text.extend(chars.next()),
            '"' => return,
            _ => {}
        }
    }
}

fn start_line(text: &mut String, depth: usize) {
    text.push('\n');
    text.extend(std::iter::repeat_n("  ", depth.min(MAX_INDENT)));
}

/// Writes rows as `xxd` does.
fn hex_dump(value: &[u8]) -> String {
    let (shown, rest) = value.split_at(value.len().min(MAX_HEX_BYTES));
    let mut text = String::new();
    for (row, bytes) in shown.chunks(HEX_ROW_BYTES).enumerate() {
        let digits = bytes.chunks(2).map(crate::model::text::hex).join(" ");
        let letters =
            bytes.iter().map(|byte| if matches!(byte, b' '..=b'~') { char::from(*byte) } else { '.' });
        text.push_str(&format!("{:05x}  {digits:19}  {}\n", row * HEX_ROW_BYTES, String::from_iter(letters)));
    }
    if !rest.is_empty() {
        text.push_str(&format!(
            "and {} with CRC-32C {:08x}\n",
            quantity(rest.len() as u64, "more byte"),
            crc32c::crc32c(rest)
        ));
    }
    text
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::model::text::is_dangerous;

    #[test]
    fn json_keeps_its_order_its_numbers_and_its_strings() {
        let value = ValueText::new(br#" {"z":[1e400, {} ],"a":"x\",{ [","z":12345678901234567890123}"#);
        let expected = "{\n  \"z\": [\n    1e400,\n    {}\n  ],\n  \"a\": \"x\\\",{ [\",\n  \"z\": 12345678901234567890123\n}";
        assert_eq!((value.format, value.text.as_str()), (ValueFormat::Json, expected));
    }

    #[test]
    fn each_kind_of_value_has_its_format() {
        let pod =
            crate::kubernetes::sample_object("Pod", "shop", "web", "kubelet", jiff::Timestamp::UNIX_EPOCH, 9);
        for (value, format, part) in [
            (&b"{pg-1\n\x1b[2J"[..], ValueFormat::Text, "{pg-1\n\\x1b[2J"),
            (b"a\0\xff", ValueFormat::Hex, "00000  6100 ff "),
            (&pod, ValueFormat::Yaml, "\n  name: web\n"),
        ] {
            let value = ValueText::new(value);
            assert!(value.format == format && value.text.contains(part), "{}", value.text);
        }
    }

    #[test]
    fn difference_has_the_changed_line_and_its_neighbours() {
        let list = |fifth| ValueText::new(format!("[1,2,3,4,{fifth},6,7,8,9]").as_bytes());
        let expected = "    2,\n    3,\n    4,\n-   5,\n+   0,\n    6,\n    7,\n    8,\n";
        assert_eq!(list(0).difference_from(&list(5)), expected);
        assert_eq!(list(5).difference_from(&list(5)), "");
        assert_ne!(ValueText::new(b"pw\n").difference_from(&ValueText::new(b"pw")), "");
    }

    #[test]
    fn change_beyond_the_hex_dump_is_a_difference() {
        let value = |last| ValueText::new(&[vec![0; MAX_HEX_BYTES], vec![last]].concat());
        assert_ne!(value(1).difference_from(&value(2)), "");
    }

    proptest! {
        #![proptest_config(crate::testing::stored_cases(64))]
        #[test]
        fn no_value_has_a_control_character(text: String, bytes: Vec<u8>) {
            for value in [format!("[{}]", serde_json::json!(text)).into_bytes(), text.into_bytes(), bytes] {
                prop_assert!(!ValueText::new(&value).text.chars().any(|c| c != '\n' && is_dangerous(c)));
            }
        }
    }
}
