//! Next steps for a member in a container.

use itertools::Itertools;

use crate::advice::change::{Change, harmless};
use crate::advice::guide::GuideLine;
use crate::advice::next_step::{Means, NextStep};
use crate::model::host::local_etcd::{ContainerProblem, UnmountedFile};
use crate::model::installation::Installation;
use crate::model::text::quoted_path;

impl Installation {
    /// Returns the words that follow the name of the member, and the next step.
    /// The container engine has just reported the state. Only the error of a start is the past.
    pub fn explain_container(&self, problem: &ContainerProblem) -> (String, NextStep) {
        let (text, next) = match problem {
            ContainerProblem::Paused => (
                "does not respond: its container is paused".into(),
                Change::new("unpause the container").by_shell("{kind} unpause {container}"),
            ),
            ContainerProblem::StartFailed(error) => (
                format!("does not run: the last start of its container failed. The engine said: {error}"),
                Change::from(Change::new("correct it").only_if("if that error still holds"))
                    .then(Change::new("start the container").by_shell("{kind} start {container}")),
            ),
            ContainerProblem::Dead => (
                "does not run: its container is partly removed".into(),
                Change::from(harmless!("find its volume").by_shell("{kind} inspect {container}"))
                    .then(Change::new("then create the container again with that volume")),
            ),
            ContainerProblem::DockerStopped => (
                "does not run, because Docker does not run".into(),
                Change::new("start Docker").by_shell("systemctl start docker").then(
                    Change::new("correct the error in its log")
                        .by_shell("journalctl -u docker -n 100 --no-pager")
                        .only_if("if that fails"),
                ),
            ),
        };
        (text, self.change(next, &[]).measured())
    }

    /// Returns the steps that move the data into a volume. `None` if it is in one.
    pub fn volume_advice(&self) -> Option<Change> {
        const VOLUMES: &str = "https://docs.docker.com/engine/storage/volumes/";
        let data = if self.has_wal_dir { "{path} and its --wal-dir" } else { "{path}" };
        let next =
            Change::new(format!("stop {{container}} without removing it, and copy {data} into a volume"))
                .by(Means::Link(VOLUMES))
                .then(
                    Change::new("create the container again with that volume")
                        .only_if("only if that succeeds"),
                );
        Some(self.change(next, &[("path", self.unmounted_data_dir.as_deref()?)]))
    }

    /// Returns the steps after which etcd sees these files.
    pub fn mount_advice(&self, files: &[UnmountedFile]) -> Change {
        let is_pod = self.kind.layout().static_pod.is_some();
        let changes = files.iter().map(|file| self.mount_change(file)).unique();
        let changes = changes.map(Change::new).fold(Change::default(), Change::then);
        if is_pod {
            return changes;
        }
        let create = match self.volume_advice() {
            Some(advice) => advice.only_if("if it has data").into(),
            None if self.compose.is_some() => {
                Change::new("then create the container again").by_shell(self.fill("{compose}", &[]))
            }
            None => Change::new("then create the container again, and keep its volumes"),
        };
        changes.then(create.with_start())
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
