//! Finds the etcd programs, in the cache of `tools/scripts/fetch-tools` or in `PATH`.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::child::child_command;
use crate::model::text::shell_quoted;
use crate::model::{LongMessage, Part};
use crate::os::runner::ProgramCall;
use crate::os::{files, mounts, programs};

/// The first start reads a large program from a disk that may be slow.
pub(super) const VERSION_TIMEOUT: Duration = Duration::from_secs(30);

/// The programs of one release of etcd. Only `etcd` is known to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Binaries {
    pub etcd: PathBuf,
    /// In 3.4, etcdctl also has the offline snapshot commands.
    pub etcdctl: PathBuf,
    /// etcdutl exists from 3.5 on.
    pub etcdutl: Option<PathBuf>,
    pub version: String,
}

/// The tests use these versions.
pub const TESTED_VERSIONS: [&str; 4] = ["3.4", "3.5", "3.6", "3.7"];

/// The lab tells the user to download these releases.
const RELEASES: [&str; 4] = ["3.4.45", "3.5.37", "3.6.16", "3.7.3"];

/// Why no installed program can be used.
#[derive(Debug, thiserror::Error)]
pub enum BinariesError {
    /// The program is missing, or another user can change it.
    #[error("{0}")]
    Program(io::Error),
    /// etcd or etcdctl is missing.
    #[error("{0}")]
    Missing(LongMessage),
    #[error(
        "no {name} on this machine {}: install it, or run tools/scripts/fetch-tools {name} in the source \
         directory of etcdtop",
        searched_places()
    )]
    NoTool { name: String },
    #[error("{0} does not run: {1}")]
    Start(PathBuf, io::Error),
    #[error("{0} does not run: it does not print its version")]
    NoVersion(PathBuf),
}

/// Returns the part of a message that says where programs are searched.
pub(crate) fn searched_places() -> String {
    format!("(looked in {} and in PATH)", cache_directory().display())
}

/// Adds the commands that put an official release into the cache. `wanted` is a minor version such as `3.6`.
fn missing(what: &str, wanted: Option<&str>) -> BinariesError {
    let reason = format!("no {what} {}", searched_places());
    let mut known = TESTED_VERSIONS.into_iter().zip(RELEASES);
    let Some((minor, release)) = known.rfind(|(minor, _)| wanted.is_none_or(|wanted| wanted == *minor))
    else {
        let first_line = format!("{reason}: use one of {}", TESTED_VERSIONS.join(", "));
        return BinariesError::Missing(LongMessage { first_line, lines: Vec::new() });
    };
    let directory = shell_quoted(&cache_directory().join("etcd").join(minor).display().to_string());
    let processor = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let archive = format!("v{release}/etcd-v{release}-linux-{processor}.tar.gz");
    let lines = vec![
        Part::Words("These commands download the official release. They need no root:".into()),
        Part::Command(format!("mkdir -p {directory}")),
        Part::Command(format!("curl -fL https://github.com/etcd-io/etcd/releases/download/{archive} |")),
        Part::Command(format!("  tar -xz --strip-components=1 --no-same-owner -C {directory}")),
    ];
    BinariesError::Missing(LongMessage { first_line: reason + ".", lines })
}

/// Returns `$ETCDTOP_CACHE`, else `etcdtop` in the XDG cache directory.
pub fn cache_directory() -> PathBuf {
    path_variable("ETCDTOP_CACHE").unwrap_or_else(|| {
        let in_home = path_variable("HOME").map(|home| home.join(".cache"));
        path_variable("XDG_CACHE_HOME").or(in_home).unwrap_or_else(|| ".".into()).join("etcdtop")
    })
}

fn path_variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

impl Binaries {
    /// Works like [`Self::find`], but returns `None` if etcd is missing.
    pub(crate) fn search(wanted: Option<&str>) -> Result<Option<Self>, BinariesError> {
        let cache = cache_directory();
        for version in wanted.map_or(TESTED_VERSIONS.to_vec(), |version| vec![version]).into_iter().rev() {
            let directory = cache.join("etcd").join(version);
            if mounts::is_responding(&directory) && directory.join("etcd").is_file() {
                return Self::in_directory(&directory).map(Some);
            }
        }
        let found = match programs::find("etcd") {
            Err(e) if e.kind() == io::ErrorKind::NotFound => None,
            etcd => Some(Self::in_directory(files::directory_of(&etcd.map_err(BinariesError::Program)?))?),
        };
        Ok(found.filter(|found| wanted.is_none_or(|wanted| found.is(wanted))))
    }

    /// Finds the minor version `wanted` (such as `3.6`) or else the newest.
    /// Fails if it is missing or does not run.
    pub fn find(wanted: Option<&str>) -> Result<Self, BinariesError> {
        Self::search(wanted)?.ok_or_else(|| match wanted {
            Some(version) => missing(&format!("etcd {version} on this machine"), wanted),
            None => missing("etcd on this machine", None),
        })
    }

    /// Works like [`Self::find`], and also fails without etcdctl, which some distributions pack separately.
    pub(crate) fn find_with_etcdctl(wanted: Option<&str>) -> Result<Self, BinariesError> {
        let found = Self::find(wanted)?;
        if found.etcdctl.is_file() {
            return Ok(found);
        }
        Err(missing(&format!("etcdctl next to {}", found.etcd.display()), wanted))
    }

    fn in_directory(directory: &Path) -> Result<Self, BinariesError> {
        Self::new(directory.join("etcd"), Some(directory.join("etcdutl")).filter(|p| p.is_file()))
    }

    /// Fails if `etcd` does not run or does not print its version.
    pub(crate) fn new(etcd: PathBuf, etcdutl: Option<PathBuf>) -> Result<Self, BinariesError> {
        let mut command = child_command(None, &etcd).map_err(BinariesError::Program)?;
        command.arg("--version");
        let output = ProgramCall::new(command, VERSION_TIMEOUT).output_blocking();
        let output = output.map_err(|e| BinariesError::Start(etcd.clone(), e))?;
        let version = output.stdout.lines().find_map(|line| line.strip_prefix("etcd Version: "));
        let version = version.ok_or_else(|| BinariesError::NoVersion(etcd.clone()))?.trim().to_owned();
        Ok(Self { etcdctl: etcd.with_file_name("etcdctl"), etcdutl, version, etcd })
    }

    /// `minor` is a version such as `3.6`.
    pub fn is(&self, minor: &str) -> bool {
        self.version.strip_prefix(minor).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    }
}
