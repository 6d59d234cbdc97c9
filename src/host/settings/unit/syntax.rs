//! The lines and words of units, environment files and simple scripts.

use itertools::Itertools;

use crate::host::settings::reader::Variables;

pub(super) fn values_of<'a>(text: &'a str, key: &str) -> Vec<&'a str> {
    let values = text.lines().filter_map(|line| line.split_once('=')).filter(|(k, _)| k.trim() == key);
    let values = values.map(|(_, value)| value.trim()).collect_vec();
    // An empty value removes the earlier ones.
    values.rsplit(|value| value.is_empty()).next().unwrap_or_default().to_vec()
}

/// Reads the variables of a key such as `Environment`.
pub(super) fn unit_variables(text: &str, key: &str) -> Variables {
    let assignments = values_of(text, key).into_iter().flat_map(split_words);
    assignments.filter_map(|word| word.splitn(2, '=').map(str::to_owned).next_tuple()).collect()
}

/// Reads the `NAME=value` lines of an environment file.
/// It accepts `export`, because init scripts read the same files.
pub(crate) fn parse_variables(text: &str) -> Variables {
    join_lines(text, "").lines().filter_map(parse_assignment).collect()
}

pub(super) fn parse_assignment(line: &str) -> Option<(String, String)> {
    let (name, value) = line.trim().trim_start_matches("export ").split_once('=')?;
    let is_name = name.trim().bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
    is_name.then(|| (name.trim().to_owned(), split_words(value).join(" ")))
}

/// Removes comment lines, and joins each line that ends with a backslash to the next one.
pub(super) fn join_lines(text: &str, separator: &str) -> String {
    text.lines()
        .filter(|line| !line.trim_start().starts_with(['#', ';']))
        .join("\n")
        .replace("\\\n", separator)
}

pub(super) fn split_words(text: &str) -> Vec<String> {
    shell_words::split(text).unwrap_or_else(|_| vec![text.to_owned()])
}
