//! The files of a remote directory, through rclone.

use std::cmp::Reverse;
use std::fs::File;
use std::io::{self, Seek, Write};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use color_eyre::Result;
use color_eyre::eyre::{bail, ensure};
use itertools::Itertools;
use jiff::Timestamp;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::Receiver;

use crate::host::child::child_command;
use crate::model::{Bytes, Ordered};
use crate::ops::operations::snapshot::copy::{COPY_DIFFERS, checksum, file_checksum};
use crate::os::runner::{self, NO_LIMIT, Output, ProgramCall};
use crate::os::{files, memory_file, programs};

const EXIT_DIRECTORY_NOT_FOUND: i32 = 3;
/// The limit applies to listings and to metadata files.
const MAX_TEXT_SIZE: u64 = 64 << 20;

/// A directory of rclone. It ends with `:` or `/`, so that a file name can follow.
#[derive(Clone, Copy)]
pub(super) struct Remote<'a>(pub(super) &'a str);

impl Remote<'_> {
    fn path(self, name: &Path) -> String {
        format!("{}{}", self.0, name.display())
    }

    /// Returns the names, the newest first. Fails if rclone is missing, or cannot list the directory.
    pub(super) async fn list(self) -> Result<Vec<PathBuf>> {
        // Without the time of the server, S3 needs one request for each file.
        let args = ["lsf", "--dir-slash=false", "--format=tp", "--use-server-modtime", "--", self.0];
        let listing = run(&args, read_text).await?;
        Ok(listing.lines().sorted().rev().filter_map(|line| Some(line.split_once(';')?.1.into())).collect())
    }

    pub(super) async fn read(self, name: &Path) -> Result<String> {
        run(&["cat", "--", &self.path(name)], read_text).await
    }

    /// Stops after `max_size`.
    pub(super) async fn download(self, name: &Path, to: File, max_size: Bytes) -> Result<()> {
        let mut to = tokio::fs::File::from(to);
        run(&["cat", "--", &self.path(name)], async |output| {
            tokio::io::copy(&mut output.take(max_size.0), &mut to).await.map(drop)
        })
        .await
    }

    /// Creates or replaces a small file.
    pub(super) async fn write(self, name: &Path, text: &str) -> Result<()> {
        let mut input = memory_file("input")?;
        input.write_all(text.as_bytes())?;
        input.rewind()?;
        run_with_input(&["rcat", "--", &self.path(name)], input.into(), read_text).await?;
        ensure!(self.read(name).await? == text, COPY_DIFFERS);
        Ok(())
    }

    /// Replaces a file with the name `to`.
    pub(super) async fn rename(self, from: &Path, to: &Path) -> Result<()> {
        run(&["moveto", "--", &self.path(from), &self.path(to)], read_text).await.map(drop)
    }

    pub(super) async fn remove(self, name: &Path) -> Result<()> {
        run(&["deletefile", "--", &self.path(name)], read_text).await.map(drop)
    }

    pub(super) async fn is_equal(self, name: &Path, file: &Path) -> Result<bool> {
        Ok(run(&["cat", "--", &self.path(name)], checksum).await?
            == file_checksum(files::open(file)?).await?)
    }

    /// `renames` free the name after the verification. rclone itself would delete an old file before it moves
    /// the new one.
    pub(super) async fn upload(self, file: &Path, name: &Path, renames: &[(PathBuf, PathBuf)]) -> Result<()> {
        let part = files::with_suffix(name, &format!(".{}.part", Timestamp::now().as_nanosecond()));
        let uploading = async {
            run(&["copyto", "--", &file.to_string_lossy(), &self.path(&part)], read_text).await?;
            ensure!(self.is_equal(&part, file).await?, COPY_DIFFERS);
            for (from, to) in renames {
                self.rename(from, to).await?;
            }
            run(&["moveto", "--ignore-existing", "--", &self.path(&part), &self.path(name)], read_text)
                .await?;
            // rclone also reports success if it has not moved the file.
            let names = self.list().await?;
            let is_listed = names.iter().any(|found| found == name);
            ensure!(is_listed, "rclone does not list {} after the upload", name.display());
            ensure!(!names.contains(&part), "another process has taken the name during the upload");
            Ok(())
        };
        let outcome = uploading.await;
        if outcome.is_err() {
            // The first error is the one to report.
            let _ = self.remove(&part).await;
        }
        outcome
    }
}

async fn read_text(output: Receiver) -> io::Result<String> {
    runner::read_text(output, MAX_TEXT_SIZE).await
}

async fn run<T>(args: &[&str], read: impl AsyncFnOnce(Receiver) -> io::Result<T>) -> Result<T> {
    run_with_input(args, Stdio::null(), read).await
}

/// rclone gets no credentials of etcd, and dies with etcdtop.
async fn run_with_input<T>(
    args: &[&str],
    input: Stdio,
    read: impl AsyncFnOnce(Receiver) -> io::Result<T>,
) -> Result<T> {
    ensure!(programs::is_in_path("rclone"), "rclone is not in PATH: install it");
    let rclone = programs::find("rclone")?;
    let mut command = child_command(Some(&programs::etcdtop()?), &rclone)?;
    command.args(args).env("RCLONE_ASK_PASSWORD", "false").env_remove("RCLONE_PROGRESS");
    let call = ProgramCall { input, ..ProgramCall::new(command, NO_LIMIT) };
    let Output { status, stdout, stderr } = call.stream(|stdout| read(stdout)).await?;
    if status.success() || (args[0] == "lsf" && status.code() == Some(EXIT_DIRECTORY_NOT_FOUND)) {
        return Ok(stdout);
    }
    bail!("rclone {} failed: {}", args[0], stderr.trim().lines().last().unwrap_or(&status.to_string()))
}

const HIDDEN: &str = "***";
/// The values of these parameters stay in the messages of rclone, because they explain most errors.
/// All others may be secrets.
const PUBLIC_PARAMETERS: [&str; 6] = ["provider", "endpoint", "region", "host", "port", "type"];

/// Returns the text before the parameters, the parameters, and the text after them.
/// A string with wrong quotes is not split as rclone splits it: the parameters end at the last colon, and
/// only if no parameter can follow it.
fn split(remote: &str) -> Option<(&str, &str, &str)> {
    let (name, rest) = remote.split_once(',').filter(|(_, rest)| rest.contains('='))?;
    let path = rest.rfind(':').filter(|at| !rest[*at..].contains(['=', '\'', '"']));
    let (parameters, path) = rest.split_at(path.unwrap_or(rest.len()));
    Some((name, parameters, path))
}

pub(super) fn has_parameters(remote: &str) -> bool {
    split(remote).is_some()
}

/// Hides the parameters of a connection string, such as `:s3,secret_access_key=KEY:bucket`. Messages go
/// into logs and mails.
pub(super) fn without_parameters(remote: &str) -> String {
    let Some((name, _, path)) = split(remote) else { return remote.to_owned() };
    format!("{name},{HIDDEN}{path}")
}

/// Removes the secrets of `remote` from a message of rclone, which can have them with other quotes and
/// escapes.
pub(super) fn hide_secrets(message: &str, remote: &str) -> String {
    let Some((_, parameters, _)) = split(remote) else { return message.to_owned() };
    let secrets = parameters.split(',').filter_map(|parameter| match parameter.split_once('=') {
        Some((name, value)) if PUBLIC_PARAMETERS.contains(&name) && !value.contains('@') => None,
        Some((_, value)) => Some(value),
        None => Some(parameter),
    });
    let parts = secrets
        .flat_map(|secret| secret.split(['\'', '"', '\\', ':', '/', '@']))
        .filter(|part| part.len() > 2);
    let message = message.replace(parameters, HIDDEN);
    parts
        .ordered_by_key(|part| Reverse(part.len()))
        .fold(message, |message, part| message.replace(part, HIDDEN))
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn no_form_of_a_connection_string_shows_its_secret() {
        for (remote, shown) in [
            (":s3,secret_access_key=hunter2,endpoint='http://a:1':b/c/", ":s3,***:b/c/"),
            ("offsite,pass=\"hun:ter2,hunter2\":", "offsite,***:"),
            (":s3,endpoint=http://a,secret_access_key=hunter2:b", ":s3,***:b"),
            (":webdav,endpoint='https://me:hunter2@a'", ":webdav,***"),
            (":s3,secret_access_key=hunter2", ":s3,***"),
        ] {
            assert_eq!(without_parameters(remote), shown);
            let message = hide_secrets(&format!("no file system for {remote:?}: hunter2"), remote);
            assert!(!message.contains("ter2") && message.starts_with("no file system"), "{message}");
        }
        assert_eq!(without_parameters("offsite:bucket/a,b"), "offsite:bucket/a,b");
    }
}
