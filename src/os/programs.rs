//! The only way to run a program. `clippy.toml` forbids `Command::new`.

#![allow(clippy::disallowed_methods)] // the checked replacements are built here

use std::io::{self, ErrorKind};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::fs::{Access, access};

use super::mounts;
use super::paths::PathRule;

/// Returns the programs with this name in `PATH`.
/// Relative entries are skipped, because they depend on the current directory.
pub fn in_path(name: &str) -> Vec<PathBuf> {
    candidates(name).into_iter().filter(|file| is_program(file)).collect()
}

/// Returns whether [`in_path`] finds a program.
pub fn is_in_path(name: &str) -> bool {
    candidates(name).iter().any(|file| is_program(file))
}

fn candidates(name: &str) -> Vec<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).map(|directory| directory.join(name)).collect()
}

fn is_program(file: &Path) -> bool {
    file.is_absolute()
        && mounts::is_responding(file)
        && file.is_file()
        && access(file, Access::EXEC_OK).is_ok()
}

/// Returns the first program with this name in `PATH` that passes [`check`].
///
/// # Errors
/// Returns the error of the first program if none passes, and `NotFound` if there is none.
pub fn find(name: &str) -> io::Result<PathBuf> {
    let programs = in_path(name);
    let best = programs.iter().find(|program| check(program).is_ok()).or(programs.first());
    let program =
        best.ok_or_else(|| io::Error::new(ErrorKind::NotFound, format!("{name} is not in PATH")))?;
    check(program).map(|()| program.clone())
}

/// Checks that only root and this user can change the program, its directories, and the links that lead to
/// it.
///
/// # Errors
/// The message names the program, the reason and the remedy.
pub fn check(program: &Path) -> io::Result<()> {
    // A copy in the memory of this process. The original was checked.
    if program.parent() == Some(Path::new(&format!("/proc/{}/fd", std::process::id()))) {
        return Ok(());
    }
    let Err(reason) = PathRule::Program.check_existing(program) else { return Ok(()) };
    let remedy = match reason.raw_os_error() {
        Some(_) => String::new(),
        None if reason.kind() == ErrorKind::TimedOut => String::new(),
        None if program.starts_with("/usr") => {
            ". If you trust it, correct that with chown root or chmod go-w".into()
        }
        // The directory can be a home directory or `/tmp`, which must keep its owner and its mode.
        None => format!(
            ". If you trust it, use a copy that root owns: sudo install {} /usr/local/bin/",
            shell_words::quote(&program.to_string_lossy())
        ),
    };
    Err(io::Error::new(reason.kind(), format!("{} was not run: {reason}{remedy}", program.display())))
}

/// Returns a command for a program that passes [`check`].
pub fn command(program: &Path) -> io::Result<Command> {
    check(program)?;
    // A name without a directory would be searched in `PATH`.
    Ok(Command::new(std::path::absolute(program)?))
}

/// Returns the path of this program. On Linux it stays right if an upgrade or another user replaces the file.
pub fn etcdtop() -> io::Result<PathBuf> {
    if cfg!(target_os = "linux") { Ok("/proc/self/exe".into()) } else { std::env::current_exe() }
}

/// Returns a command for the result of [`etcdtop`]. It needs no check, because this program runs already.
pub fn etcdtop_command(etcdtop: &Path) -> Command {
    let mut command = Command::new(etcdtop);
    command.arg0("etcdtop");
    command
}

/// Replaces this process by a program that its parent has checked. Returns only an error.
pub fn exec_unchecked(program: &Path, args: impl Iterator<Item = std::ffi::OsString>) -> io::Error {
    Command::new(program).args(args).exec()
}
