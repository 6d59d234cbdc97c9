//! Next steps for a member in a container.

use itertools::Itertools;

use crate::advice::guide::GuideLine;
use crate::advice::next_step::NextStep;
use crate::model::host::local_etcd::{ContainerProblem, UnmountedFile};
use crate::model::installation::Installation;
use crate::model::text::quoted_path;

impl Installation {
    /// Returns the words that follow the name of the member, and the next step.
    pub fn explain_container(&self, problem: &ContainerProblem) -> (String, NextStep) {
        let (text, next) = match problem {
            ContainerProblem::Paused => (
                "does not respond: its container is paused".into(),
                NextStep::shell("unpause the container", "{kind} unpause {container}"),
            ),
            ContainerProblem::StartFailed(error) => (
                format!("does not run: its container cannot start. The engine says: {error}"),
                NextStep::from("correct that error")
                    .then(NextStep::shell("start the container", "{kind} start {container}")),
            ),
            ContainerProblem::Dead => (
                "does not run: its container is partly removed".into(),
                NextStep::shell("note its volume", "{kind} inspect {container}")
                    .then("then create the container again with that volume"),
            ),
            ContainerProblem::DockerStopped => (
                "does not run, because Docker does not run".into(),
                NextStep::shell("start Docker", "systemctl start docker")
                    .then(NextStep::shell("if that fails, read its log", "journalctl -u docker")),
            ),
        };
        (text, self.steps(next, &[]))
    }

    /// Returns the steps that move the data into a volume. `None` if it is in one.
    pub fn volume_advice(&self) -> Option<NextStep> {
        let next = if self.has_wal_dir {
            NextStep::from("stop {container}, and copy both {path} and its --wal-dir into volumes")
                .then("then create the container again with them")
        } else {
            // `mkdir` fails if the directory exists, so the files of two copies never mix.
            NextStep::shell(
                "stop it, and copy its data",
                "mkdir -m 700 /var/lib/{container}-data && {kind} stop {container} && {kind} cp -a \
                 {container}:{path}/. /var/lib/{container}-data",
            )
            .then(
                "only if that succeeds, create the container again with the volume \
                 /var/lib/{container}-data:{path}",
            )
        };
        Some(self.steps(next, &[("path", self.unmounted_data_dir.as_deref()?)]))
    }

    /// Returns the steps after which etcd sees these files.
    pub fn mount_advice(&self, files: &[UnmountedFile]) -> NextStep {
        let is_pod = self.kind.layout().static_pod.is_some();
        let changes = files.iter().map(|file| self.mount_change(file)).unique();
        let changes = changes.fold(NextStep::default(), NextStep::then);
        match self.volume_advice() {
            _ if is_pod => changes,
            Some(advice) => changes.then(advice.only_if("if it has data")),
            None if self.compose.is_some() => {
                changes.then(self.shell_step("then create the container again", "{compose}"))
            }
            None => changes.then("then create the container again, and keep its volumes"),
        }
    }

    fn mount_change(&self, file: &UnmountedFile) -> String {
        if let Some((source, destination)) = &file.mount {
            return format!(
                "replace {} with {} in etcd's settings",
                quoted_path(source),
                quoted_path(destination)
            );
        }
        // Its directory can have the keys of other programs.
        let path = quoted_path(&file.path);
        if self.kind.layout().static_pod.is_some() {
            format!("add {path} to its manifest, as a read-only hostPath volume with the same mountPath")
        } else {
            format!("add the volume {path}:{path}:ro")
        }
    }

    /// Returns the lines that say how the member starts with new flags and without its data.
    pub fn rejoin_guide(&self) -> Vec<GuideLine> {
        let mut guide = Vec::new();
        for line in self.row().rejoin {
            guide.push(match &self.unmounted_data_dir {
                Some(path) if line.has_placeholder("{data_dir}") => {
let text = "It has no volume, so a new container starts empty. Give it an empty volume at {path}.";
self.fill_line(&GuideLine::Text(text), &[("path", path)]) }
                _ => self.fill_line(line, &[]),
            });
        }
        guide
    }
}
