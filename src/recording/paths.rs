//! Finds where the first path in a message starts. A path can contain any character, so its end cannot be found.

use std::collections::BTreeSet;
use std::path::{Component, Path};

/// Paths of etcd's HTTP server, which are public.
const ETCD_PATHS: [&str; 5] = ["/metrics", "/health", "/readyz", "/livez", "/version"];

#[derive(Clone, Debug, Default)]
pub(super) struct PathFinder {
    /// First name of each path in a typed field. A message can also have a parent of that path, or a file below it.
    prefixes: BTreeSet<String>,
}

impl PathFinder {
    pub(super) fn learn(&mut self, path: impl AsRef<Path>) {
        let path = path.as_ref();
        let root = if path.has_root() { "/" } else { "" };
        let first = path.components().find(|part| matches!(part, Component::Normal(_)));
        self.prefixes.extend(first.map(|name| format!("{root}{}", name.as_os_str().display())));
    }

    /// Returns the position of the first path that is absolute or known.
    pub(super) fn find(&self, text: &str) -> Option<usize> {
        let absolute = text.match_indices('/').map(|(at, _)| at).find(|at| is_root(text, *at));
        // A single word is an id, a name or a URL, which must stay valid even if a directory has the same name.
        let is_message = text.contains(' ');
        let known = self.prefixes.iter().filter(|_| is_message).filter_map(|prefix| find_word(text, prefix));
        known.chain(absolute).min()
    }
}

fn find_word(text: &str, word: &str) -> Option<usize> {
    text.match_indices(word).map(|(at, _)| at).find(|&at| {
        !text[..at].ends_with(char::is_alphanumeric)
            && !text[at + word.len()..].starts_with(char::is_alphanumeric)
    })
}

/// Returns whether the slash at this position starts a path, unlike those in `2/3`, `a / b` and `http://`.
fn is_root(text: &str, at: usize) -> bool {
    let (before, rest) = text.split_at(at);
    let is_in_word = before.ends_with(|c: char| c.is_alphanumeric() || c == ']');
    let is_after_scheme = before.ends_with(':') && rest.starts_with("//") || before.ends_with(":/");
    let word = rest.split(' ').next().unwrap_or(rest).trim_end_matches([':', '.', ',', ';', ')', '"', '`']);
    !is_in_word && !is_after_scheme && word != "/" && !ETCD_PATHS.contains(&word)
}
