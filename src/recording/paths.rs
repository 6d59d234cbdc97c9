//! Finds where the first path in a message starts. A path can contain any character, so its end cannot be found.

/// Paths of etcd's HTTP server, which are public.
const ETCD_PATHS: [&str; 5] = ["/metrics", "/health", "/readyz", "/livez", "/version"];

/// Returns the position of the first absolute path.
pub(super) fn find_path(text: &str) -> Option<usize> {
    text.match_indices('/').map(|(at, _)| at).find(|at| is_root(text, *at))
}

/// Returns whether the slash at this position starts a path, unlike those in `2/3`, `a / b` and `http://`.
fn is_root(text: &str, at: usize) -> bool {
    let (before, rest) = text.split_at(at);
    let is_in_word = before.ends_with(|c: char| c.is_alphanumeric() || c == ']');
    let is_after_scheme = before.ends_with(':') && rest.starts_with("//") || before.ends_with(":/");
    let word = rest.split(' ').next().unwrap_or(rest).trim_end_matches([':', '.', ',', ';', ')', '"', '`']);
    !is_in_word && !is_after_scheme && word != "/" && !ETCD_PATHS.contains(&word)
}
