//! The shell of a lab, in which etcdctl, etcdutl and etcdtop reach only that lab.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use itertools::Itertools;
use tokio::sync::watch;

use super::host_observer::list_snapshots;
use crate::host::binaries::cache_directory;
use crate::host::child::child_command;
use crate::host::lab::{ENV_FILE, SHELL_VARIABLE};
use crate::lab::actions::SlotAssignment;
use crate::lab::controller::LabController;
use crate::lab::course::format_paragraphs;
use crate::lab::directories::snapshot_directory;
use crate::lab::scenarios::find;
use crate::lab::view::{CoachView, ScenarioState};
use crate::model::text::{quoted_path, shell_quoted};
use crate::os::task::spawn_blocking;
use crate::os::{files, programs};
use crate::sandbox::Sandbox;

const SCRIPT: &str = include_str!("../../../assets/lab/shell.sh");
const STARTUP_FILE: &str = "shellrc";
/// The functions of the script read this file before each command.
const MEMBERS_FILE: &str = "members";
/// The function `coach` of the script prints this file.
const TASK_FILE: &str = "task";

/// Returns the command that sets up a running shell for the lab in `directory`.
pub fn source_line(directory: &Path) -> String {
    // sh has no `source`.
    format!(". {}", quoted_path(&directory.join(ENV_FILE)))
}

/// Returns the user's shell if it is bash, zsh or sh, and otherwise bash or sh.
///
/// In the mode of sh, each of them reads only the file in `ENV`. The user's rc files do not run.
/// After `exec tmux` or Ctrl-C in such a file, the shell would keep the settings of a real cluster.
pub(crate) fn shell_command(directory: &Path) -> io::Result<Command> {
    // A shell ignores a missing startup file.
    files::open_own(&directory.join(STARTUP_FILE))?;
    let mut shell = PathBuf::from(std::env::var_os("SHELL").unwrap_or_default());
    let is_known = ["bash", "zsh", "sh", "dash"].iter().any(|name| shell.ends_with(name));
    if !is_known || !shell.is_absolute() || programs::check(&shell).is_err() {
        shell = programs::find("bash").unwrap_or_else(|_| "/bin/sh".into());
    }
    let mut command = child_command(Some(&programs::etcdtop()?), &shell)?;
    if shell.ends_with("bash") {
        command.arg("--posix");
    } else if shell.ends_with("zsh") {
        command.args(["--emulate", "sh"]);
    }
    // A shell expands `ENV`, so the name of the directory is not part of it.
    command.arg("-i").current_dir(directory).env("ENV", format!("./{STARTUP_FILE}"));
    // The user's history has commands for real clusters.
    command.env("HISTFILE", directory.join("history"));
    // If Ctrl-C interrupts the startup file, the programs must not fall back to port 2379.
    command.env("ETCDTOP_LAB", directory).env("ETCDCTL_ENDPOINTS", "127.0.0.1:0");
    command.env(SHELL_VARIABLE, directory);
    Ok(command)
}

/// Writes the files for [`source_line`] and [`shell_command`].
pub(super) fn write_shell_files(lab: &LabController) -> io::Result<()> {
    write_members(lab)?;
    let directory = lab.cluster.directory();
    let variables = format_variables(&lab.cluster)?;
    files::write(directory.join(ENV_FILE), format!("{variables}{SCRIPT}coach\n"))?;
    files::write(directory.join(TASK_FILE), "")?;
    let help = format!("In a second terminal: {}\nBack to the dashboard: exit", source_line(directory));
    let startup = format!(
        "[ -z \"$BASH_VERSION\" ] || set +o posix\n[ -z \"$ZSH_VERSION\" ] || emulate zsh\n\
         {variables}{SCRIPT}printf '%s\\n' {}\ncoach\n",
        shell_words::quote(&help)
    );
    files::write(directory.join(STARTUP_FILE), startup)
}

fn format_variables(cluster: &Sandbox) -> io::Result<String> {
    let pid = std::process::id();
    let running = PathBuf::from(format!("/proc/{pid}/exe"));
    let launcher = cluster.launcher().unwrap_or(&running);
    let etcdtop = checked_program(launcher);
    let etcdctl = checked_program(&cluster.binaries().etcdctl);
    let offline_tool = cluster.binaries().etcdutl.as_deref().and_then(checked_program);
    let directories =
        [&etcdctl, &offline_tool, &etcdtop].into_iter().flatten().filter_map(|file| file.parent());
    let path = std::env::join_paths(directories.chain([Path::new("/usr/bin")]).unique());
    let paths = [
        ("path", path.map_err(io::Error::other)?.into()),
        ("directory", cluster.directory().to_owned()),
        ("snapshots", snapshot_directory(cluster.directory())),
        ("cache", std::path::absolute(cache_directory())?),
        ("cacert", cluster.access().tls.cacert.clone().unwrap_or_default()),
        ("etcdctl", etcdctl.unwrap_or_default()),
        ("etcdutl", offline_tool.unwrap_or_default()),
        ("etcdtop", etcdtop.unwrap_or(running)),
    ];
    let mut text = format!("lab_pid={pid}\n");
    for (name, path) in paths {
        text += &format!("lab_{name}={}\n", quoted_path(&path));
    }
    Ok(text)
}

/// Writes the variables that depend on the member list, if they have changed.
pub(super) fn write_members(lab: &LabController) -> io::Result<()> {
    let view = lab.view.borrow().clone();
    let mut text = String::new();
    let mut voters = Vec::new();
    let mut peers = Vec::new();
    for lab_state in lab.state().members {
        let index = lab.slots.index(lab_state.slot);
        let Some(member) = lab.cluster.members().get(index) else { continue };
        let endpoint = lab.endpoints.get(index).unwrap_or(&member.client);
        text += &format!("{0}={endpoint}\n{0}_peer={1}\n", member.name, shell_quoted(&member.peer_url));
        peers.push(format!("{}={}", member.name, member.peer_url));
        // A learner refuses most calls.
        if !view.iter().flat_map(|view| &view.members).any(|m| m.learner && m.name.raw() == member.name) {
            voters.push(endpoint);
        }
    }
    // With an empty list, the programs would use port 2379.
    if voters.is_empty() {
        voters.extend(&lab.endpoints);
    }
    text += &format!("peers={}\nlab_endpoints={}\n", shell_quoted(&peers.join(",")), voters.iter().join(","));
    let file = lab.cluster.directory().join(MEMBERS_FILE);
    if files::read_to_string(&file).is_ok_and(|old| old == text) {
        return Ok(());
    }
    files::write(file, text)
}

/// Returns `None` if the program is missing, or if another user can change it.
fn checked_program(program: &Path) -> Option<PathBuf> {
    let program = program.canonicalize().ok()?;
    programs::check(&program).ok()?;
    Some(program)
}

/// Keeps the text of the shell function `coach` current.
pub(super) async fn write_tasks(
    mut coach: watch::Receiver<CoachView>,
    slots: SlotAssignment,
    directory: PathBuf,
) {
    let mut written = String::new();
    while coach.changed().await.is_ok() {
        let task = slots.fill_in_names(&format_task(&coach.borrow_and_update()));
        if task != written {
            written.clone_from(&task);
            let directory = directory.clone();
            // The dashboard shows the task too.
            let _ = spawn_blocking(move || write_task(&directory, &task)).await;
        }
    }
}

fn write_task(directory: &Path, task: &str) -> io::Result<()> {
    let snapshots = list_snapshots(directory);
    let newest = snapshots.first().and_then(|snapshot| snapshot.path.strip_prefix(directory).ok());
    let file = quoted_path(newest.unwrap_or(Path::new("FILE")));
    files::write(directory.join(TASK_FILE), task.replace("{Snapshot}", &file))
}

fn format_task(coach: &CoachView) -> String {
    let mut lines = Vec::from_iter(coach.observed.last().map(|line| format_paragraphs(line)));
    match &coach.state {
        ScenarioState::Running => {
            let CoachView { step, step_count, task, .. } = coach;
            lines.push(format!("Step {step} of {step_count}. To see your progress, type coach.\n{task}"));
            if let Some(scenario) = find(&coach.scenario) {
                lines.extend(scenario.texts.steps[step - 1].commands.lines().map(|line| format!("  {line}")));
            }
            lines.extend(coach.missing.iter().map(|text| format!("Not solved at the last check: {text}")));
        }
        ScenarioState::Solved => lines.push("SOLVED".into()),
        ScenarioState::Lost(reason) => lines.push(format_paragraphs(&format!("LOST: {reason}"))),
        _ => return String::new(),
    }
    format!("\n{}\n", lines.join("\n"))
}
