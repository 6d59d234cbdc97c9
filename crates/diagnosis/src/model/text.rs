//! Text from outside: names, URLs and error messages of a cluster or a file.
//! It must not control the terminal.
//! An escape sequence in a member name could clear the screen, and a right-to-left mark could swap two names.
//! It must not show the password in a URL either.

pub(super) mod named_member;
pub mod sentence;

use std::borrow::Cow;
use std::fmt;
use std::path::Path;

use itertools::Itertools;
use serde::{Deserialize, Serialize};
use textwrap::{Options, WordSplitter};

/// Text from a cluster or a file. [`Display`](fmt::Display) escapes it.
/// It is serialized unchanged, because JSON has its own escapes.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct UntrustedText(String);

impl UntrustedText {
    pub fn new(raw: impl Into<String>) -> Self {
        Self(raw.into())
    }

    /// Returns the text without escapes, for comparisons and requests. Never print it.
    pub fn raw(&self) -> &str {
        &self.0
    }

    /// Returns the text with the escapes of [`printable`].
    pub fn printable(&self) -> Cow<'_, str> {
        printable(&self.0)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Display for UntrustedText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.printable())
    }
}

impl From<&str> for UntrustedText {
    fn from(raw: &str) -> Self {
        Self::new(raw)
    }
}

impl From<String> for UntrustedText {
    fn from(raw: String) -> Self {
        Self(raw)
    }
}

/// Escapes characters that can move the cursor, change colours or reorder text: C0 and C1 controls,
/// bidirectional marks, zero-width and other invisible characters, line and paragraph separators.
/// It also applies [`without_credentials`].
pub fn printable(raw: &str) -> Cow<'_, str> {
    match without_credentials(raw) {
        Cow::Borrowed(text) => escaped(text, is_dangerous),
        Cow::Owned(text) => Cow::Owned(escaped(&text, is_dangerous).into_owned()),
    }
}

/// Like [`printable`], for the name of a key. A URL in it stays as it is, because the user needs the exact name.
pub fn printable_key(raw: &str) -> Cow<'_, str> {
    escaped(raw, is_dangerous)
}

/// Replaces the user and the password of each URL in a text with `***`. A JSON document stays valid.
/// etcd accepts them in peer URLs and client URLs, and repeats them in its errors.
pub fn without_credentials(text: &str) -> Cow<'_, str> {
    if !text.contains('@') || !text.contains("://") {
        return Cow::Borrowed(text);
    }
    let mut parts = text.split("://");
    let mut shown = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        shown += "://";
        match credentials_length(part) {
            Some(length) => shown.extend(["***", &part[length..]]),
            None => shown += part,
        }
    }
    Cow::Owned(shown)
}

/// `text` starts after the scheme of a URL.
fn credentials_length(text: &str) -> Option<usize> {
    let url = text.split(|c: char| c.is_whitespace() || c == '"').next()?;
    let before = &url[..url.rfind('@')?];
    // The `@` can be in a path, as in the name of an image. But a mistyped password can have a `/` too.
    let is_in_path = before.split_once('/').is_some_and(|(address, _)| {
        address.split_once(':').is_none_or(|(_, port)| port.parse::<u16>().is_ok())
    });
    (!before.is_empty() && !is_in_path).then_some(before.len())
}

/// Escapes the same characters as [`printable`], but line feeds stay.
/// The caller must have escaped each part from outside already.
pub fn printable_lines(raw: &str) -> Cow<'_, str> {
    escaped(raw, |c| c != '\n' && is_dangerous(c))
}

/// Returns the same JSON document, with JSON escapes for the characters that [`printable`] escapes.
pub fn printable_json(json: &str) -> Cow<'_, str> {
    // Inside strings, line feeds are escaped already.
    replace_chars(
        json,
        |c| c != '\n' && is_dangerous(c),
        |c| c.encode_utf16(&mut [0; 2]).iter().fold(String::new(), |out, unit| format!("{out}\\u{unit:04x}")),
    )
}

fn escaped(raw: &str, escapes: fn(char) -> bool) -> Cow<'_, str> {
    replace_chars(raw, escapes, |c| match c {
        '\n' => "\\n".into(),
        '\r' => "\\r".into(),
        '\t' => "\\t".into(),
        c if u32::from(c) < 0x100 => format!("\\x{:02x}", u32::from(c)),
        c => format!("\\u{{{:x}}}", u32::from(c)),
    })
}

fn replace_chars(text: &str, escapes: fn(char) -> bool, escape: fn(char) -> String) -> Cow<'_, str> {
    if !text.contains(escapes) {
        return Cow::Borrowed(text);
    }
    let replaced = text.chars().map(|c| if escapes(c) { escape(c) } else { c.to_string() });
    Cow::Owned(replaced.collect())
}

const UNITS: [&str; 11] = ["B", "KiB", "MiB", "GiB", "TiB", "ms", "s", "min", "h", "d", "cores"];
/// Unicode reserves this code for use inside a program.
const FIXED_SPACE: char = '\u{fdd0}';

/// Wraps a text at its spaces. A word that is longer than `columns` stays whole, and a number stays with its
/// unit.
pub fn wrap(text: &str, columns: impl Into<usize>) -> Vec<String> {
    wrap_below("", text, "", columns.into())
}

/// Returns a text that [`wrap`] keeps in one line.
pub fn unbreakable(text: &str) -> String {
    text.replace(' ', &FIXED_SPACE.to_string())
}

/// Like [`wrap`], with `start` before the first line and `indent` before the others. Colours take no columns.
pub fn wrap_below(start: &str, text: &str, indent: &str, columns: usize) -> Vec<String> {
    // A flag such as `--dry-run` must stay on one line.
    let options = Options::new(columns)
        .initial_indent(start)
        .subsequent_indent(indent)
        .break_words(false)
        .word_splitter(WordSplitter::NoHyphenation);
    let mut joined = String::with_capacity(text.len());
    for (i, word) in text.trim_start_matches(' ').split(' ').enumerate() {
        let is_unit = UNITS.contains(&word.split(['/', ',', ';', ':', '.', ')']).next().unwrap_or_default());
        if is_unit && joined.ends_with(|c: char| c.is_ascii_digit()) {
            joined.push(FIXED_SPACE);
        } else if i > 0 {
            joined.push(' ');
        }
        joined.push_str(word);
    }
    let lines = textwrap::wrap(&joined, options);
    lines
        .into_iter()
        .filter(|line| !line.trim().is_empty())
        .map(|line| line.replace(FIXED_SPACE, " "))
        .collect()
}

/// Returns one argument of a printed command, quoted if necessary and [`without_credentials`].
/// bash and zsh understand the escapes.
pub fn shell_quoted(argument: &str) -> String {
    let argument = &*without_credentials(argument);
    let is_plain = argument.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:=,@%+".contains(c));
    // zsh replaces `=name` with the path of a program.
    if !argument.is_empty() && !argument.starts_with('=') && is_plain {
        return argument.to_owned();
    }
    if argument.contains(is_dangerous) {
        return format!("$'{}'", argument.bytes().map(shell_escaped).collect::<String>());
    }
    format!("'{}'", argument.replace('\'', "'\\''"))
}

fn shell_escaped(byte: u8) -> String {
    match byte {
        b'\'' | b'\\' => format!("\\{}", char::from(byte)),
        b' ' | b'"'..=b'~' => char::from(byte).to_string(),
        _ => format!("\\x{byte:02x}"),
    }
}

/// Works like [`shell_quoted`] for a path. Bytes that are not UTF-8 are replaced.
pub fn quoted_path(path: &Path) -> String {
    shell_quoted(&path.to_string_lossy())
}

/// Returns whether [`printable`] escapes the character.
pub fn is_dangerous(c: char) -> bool {
    c.is_control()
        || matches!(c,
            '\u{00ad}' | '\u{061c}' | '\u{115f}' | '\u{1160}' | '\u{180e}'
            | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}'
            | '\u{3164}' | '\u{fe00}'..='\u{fe0f}' | '\u{feff}' | '\u{fff9}'..='\u{fffb}'
            | '\u{e0000}'..='\u{e0fff}')
}

/// Replaces the middle of a text that has more than `max` characters with `...`.
pub fn shortened(text: &str, max: usize) -> String {
    let length = text.chars().count();
    if length <= max {
        return text.to_owned();
    }
    let half = max.saturating_sub(3) / 2;
    text.chars().take(half).chain("...".chars()).chain(text.chars().skip(length - half)).collect()
}

/// Returns a text such as `a, b, c, ...`, with at most three names.
pub fn list_first(names: &[impl fmt::Display]) -> String {
    const MAX_NAMES: usize = 3;
    let more = if names.len() > MAX_NAMES { ", ..." } else { "" };
    format!("{}{more}", names.iter().take(MAX_NAMES).join(", "))
}

/// Returns two lower-case digits for each byte.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |hex, b| hex + &format!("{b:02x}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn wrap_keeps_a_number_with_its_unit() {
        assert_eq!(wrap("free 251.97 GiB", 12_u16), ["free", "251.97 GiB"]);
        assert_eq!(
            wrap("66 MiB/s, (4 s) 3 members in s", 1_u16),
            ["66 MiB/s,", "(4 s)", "3", "members", "in", "s"]
        );
    }

    proptest! {
        #[test]
        fn control_sequences_are_escaped(raw in any::<String>()) {
            let shown = printable(&raw);
            prop_assert!(!shown.chars().any(is_dangerous), "{shown:?}");
        }
    }

    #[test]
    fn only_control_characters_are_escaped() {
        assert_eq!(printable("m1"), "m1");
        assert_eq!(printable("a\u{9b}2J"), "a\\x9b2J", "some terminals obey an 8-bit CSI");
        assert_eq!(printable("m1\u{1b}[2J"), "m1\\x1b[2J");
        assert_eq!(printable("\u{202e}1m"), "\\u{202e}1m");
    }

    #[test]
    fn only_the_credentials_of_a_url_are_hidden() {
        for (text, shown) in [
            (
                "a=http://a:1,b=https://me:pw@b:1,c=http://pw@c:1",
                "a=http://a:1,b=https://***@b:1,c=http://***@c:1",
            ),
            (r#"Get "http://me:p@w@[::1]:1/a": me@b"#, r#"Get "http://***@[::1]:1/a": me@b"#),
            ("parse http://me:p/w?@a:1", "parse http://***@a:1"),
        ] {
            assert_eq!(printable(text), shown);
            assert_eq!(shell_quoted(text), shell_quoted(shown));
        }
        for text in [r#"["http://a:1","me@b"]"#, "docker://a:5000/etcd@sha256:1", "unix://@a", "unix:///a@b"]
        {
            assert_eq!(printable(text), text);
        }
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let name = "m1\u{9b}2J\u{202e}evil\u{e0001}\n";
        let raw = serde_json::to_string_pretty(&[name]).unwrap();
        let json = printable_json(&raw);
        assert!(json.is_ascii() && json.lines().count() == 3, "{json}");
        assert_eq!(serde_json::from_str::<[String; 1]>(&json).unwrap(), [name]);
    }

    #[test]
    fn shell_reads_quoted_argument_as_one_word() {
        for argument in [
            "",
            "m1",
            "it's",
            "=ls",
            "-rf",
            "~root",
            "http://x$(id)",
            "`id`;id&\"$HOME\"*?[a]{b,c}#!!",
            "a\nid\n",
            "\u{1b}[2J'\\!!\u{9b}\u{202e}é",
        ] {
            let quoted = shell_quoted(argument);
            assert!(!quoted.contains(is_dangerous), "{quoted:?}");
            let script = format!("printf '%s|' {quoted}");
            let read = std::process::Command::new("bash").args(["-c", &script]).output().unwrap();
            assert_eq!(String::from_utf8(read.stdout).unwrap(), format!("{argument}|"), "{quoted}");
        }
    }

    #[test]
    fn json_has_the_unescaped_text() {
        let name = UntrustedText::new("m\u{1b}1");
        assert_eq!(serde_json::to_string(&name).unwrap(), "\"m\\u001b1\"");
        assert_eq!(name.to_string(), "m\\x1b1");
    }
}
