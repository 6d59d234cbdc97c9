//! The sources of the statements in a debrief.
//!
//! A source has the format `REPOSITORY/PATH:LINE WORD`, where that line contains the word. A page of etcdtop has neither.

/// Each repository has its name in a source, its path on GitHub, and the tag that the line numbers belong to.
pub const REPOSITORIES: [(&str, &str, &str); 4] = [
    ("etcd", "etcd-io/etcd", "v3.7.3"),
    ("raft", "etcd-io/raft", "v3.7.0"),
    ("bbolt", "etcd-io/bbolt", "v1.5.0"),
    ("kubernetes", "kubernetes/apiserver", "v0.34.0"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CodeSource {
    /// A row of [`REPOSITORIES`].
    pub repository: (&'static str, &'static str, &'static str),
    pub path: &'static str,
    pub line: usize,
    pub word: &'static str,
}

impl CodeSource {
    /// Returns `None` for a page of etcdtop.
    pub fn parse(source: &'static str) -> Option<Self> {
        let (name, rest) = source.split_once('/')?;
        let (path, rest) = rest.split_once(':')?;
        let (line, word) = rest.split_once(' ')?;
        let repository = *REPOSITORIES.iter().find(|repository| repository.0 == name)?;
        Some(Self { repository, path, line: line.parse().ok()?, word })
    }

    pub fn url(&self) -> String {
        let (_, repository, tag) = self.repository;
        format!("https://github.com/{repository}/blob/{tag}/{}#L{}", self.path, self.line)
    }
}
