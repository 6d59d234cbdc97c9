//! Asks the Docker and the Podman of root. The engines of other users and of other hosts are never asked.

use std::path::{Path, PathBuf};
use std::time::Duration;

use jiff::Timestamp;
use serde_json::Value;

use super::procfs::HostProcess;
use crate::host::files::{HostFiles, responding_entries};
use crate::host::settings::container::Container;
use crate::model::installation::InstallationKind;
use crate::os::runner::ProgramCall;
use crate::os::{files, programs};

const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_OUTPUT: u64 = 16 << 20;
/// Docker has a directory for each container here.
pub(crate) const DOCKER_CONTAINERS: &str = "/var/lib/docker/containers";
const DOCKER_SOCKET: &str = "/run/docker.sock";
/// CRI-O has the same directory without these entries. Only root can see them.
const PODMAN_STATE: [&str; 2] = ["/var/lib/containers/storage/libpod", "/var/lib/containers/storage/db.sql"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Streams {
    Output,
    OutputAndErrors,
}

/// Returns `None` after the timeout.
/// The exit code is ignored, because `inspect` fails if one of its containers is gone.
fn run(engine: InstallationKind, args: &[&str], streams: Streams) -> Option<String> {
    let mut command = programs::command(&programs::find(&engine.to_string()).ok()?).ok()?;
    // The environment of etcdtop can contain passwords, and can select the engine of another host.
    command.env_clear().env("DOCKER_HOST", format!("unix://{DOCKER_SOCKET}"));
    command.env("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");
    command.args(args);
    let joins_errors = streams == Streams::OutputAndErrors;
    let call = ProgramCall { joins_errors, max_size: MAX_OUTPUT, ..ProgramCall::new(command, TIMEOUT) };
    Some(call.output_blocking().ok()?.stdout)
}

/// Returns the file of Docker's default driver for logs.
pub(crate) fn docker_log_file(id: &str) -> PathBuf {
    format!("{DOCKER_CONTAINERS}/{id}/{id}-json.log").into()
}

/// Returns the last lines of a container, each after its time.
pub(crate) fn timed_log(engine: InstallationKind, id: &str, since: Option<Timestamp>) -> Option<String> {
    let since = format!("--since={:.0}", since.unwrap_or_default());
    run(engine, &["logs", "--tail=3000", "--timestamps", &since, id], Streams::OutputAndErrors)
}

fn inspect(engine: InstallationKind) -> Option<Vec<Value>> {
    let format = "--format={{.ID}} {{.Image}} {{.Command}}";
    let list = run(engine, &["ps", "--all", "--no-trunc", format], Streams::Output)?;
    let ids = list.lines().filter(|line| line.contains("etcd")).filter_map(|line| line.split(' ').next());
    let mut ids = ids.filter(|id| !id.is_empty() && id.chars().all(|c| c.is_ascii_hexdigit())).peekable();
    ids.peek()?;
    let args: Vec<_> = ["container", "inspect"].into_iter().chain(ids).collect();
    serde_json::from_str(&run(engine, &args, Streams::Output)?).ok()
}

fn is_docker_running() -> bool {
    HostProcess::find(|name| name == "dockerd").iter().any(|process| process.uid == 0)
}

/// Returns whether this host has the files of an engine.
pub fn may_have_containers(host: &HostFiles) -> bool {
    PODMAN_STATE.iter().chain([&DOCKER_SOCKET, &DOCKER_CONTAINERS]).any(|path| host.exists(path))
}

/// Returns the engines that can be asked.
pub(crate) fn container_engines(host: &HostFiles) -> impl Iterator<Item = InstallationKind> {
    // systemd would start a stopped Docker for a request to its socket.
    let has_docker = host.exists(DOCKER_SOCKET) && is_docker_running();
    let has_podman =
        rustix::process::geteuid().is_root() && PODMAN_STATE.iter().any(|path| host.exists(path));
    let docker = has_docker.then_some(InstallationKind::Docker);
    docker.into_iter().chain(has_podman.then_some(InstallationKind::Podman))
}

/// Returns the containers with etcd in any state. It runs no program on a host without an engine.
pub(crate) fn list_containers(host: &HostFiles) -> Vec<Container> {
    let mut containers = Vec::new();
    for engine in container_engines(host) {
        let found = inspect(engine).unwrap_or_default();
        containers.extend(found.into_iter().filter_map(|json| Container::new(host, engine, json)));
    }
    if containers.is_empty() {
        containers = stored_containers(host);
        if !containers.is_empty() && !is_docker_running() {
            return containers.into_iter().map(|c| c.with_stopped_engine(host)).collect();
        }
    }
    containers
}

/// Returns the same from the files of Docker, which only root can read.
/// It cannot wait for a daemon that hangs.
pub(crate) fn stored_containers(host: &HostFiles) -> Vec<Container> {
    let found =
        responding_entries(&host.path(DOCKER_CONTAINERS)).filter_map(|directory| read_stored(&directory));
    found.filter_map(|json| Container::new(host, InstallationKind::Docker, json)).collect()
}

/// Returns `None` for a container of another engine, and for a user other than root.
pub(super) fn stored_container_name(host: &HostFiles, id: &str) -> Option<String> {
    let file = host.checked_path(Path::new(DOCKER_CONTAINERS).join(id).join("config.v2.json")).ok()?;
    Some(read_json(&file)?["Name"].as_str()?.trim_start_matches('/').into())
}

/// Joins Docker's files of a container to what `inspect` would print.
fn read_stored(directory: &Path) -> Option<Value> {
    let mut json = read_json(&directory.join("config.v2.json")).filter(Value::is_object)?;
    json["HostConfig"] = read_json(&directory.join("hostconfig.json"))?;
    json["Mounts"] = json["MountPoints"].as_object().iter().flat_map(|all| all.values()).cloned().collect();
    Some(json)
}

fn read_json(file: &Path) -> Option<Value> {
    serde_json::from_slice(&files::read(file).ok()?).ok()
}
