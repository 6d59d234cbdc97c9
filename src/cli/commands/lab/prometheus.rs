//! `etcdtop lab --prometheus`: starts Prometheus beside a lab, and says what the user can try with it.

use std::path::Path;

use color_eyre::Result;
use itertools::Itertools;

use super::options::LabArgs;
use crate::diagnose::Notice;
use crate::etcd::ConnectionOptions;
use crate::lab::{LabPrometheus, find_tool};
use crate::model::Endpoint;
use crate::model::text::shell_quoted;

pub(super) struct PrometheusOfLab {
    server: LabPrometheus,
    /// Each command has its purpose.
    commands: [(&'static str, String); 3],
}

/// Fails before the lab starts if Prometheus is missing, or if the flag has a URL.
pub(super) fn check(args: &LabArgs) -> Result<()> {
    let has_url = args.scenario.as_ref().is_some_and(|name| name.contains("://"));
    match args.prometheus.as_deref() {
        None => Ok(()),
        Some("") if !has_url => Ok(find_tool("prometheus").map(drop)?),
        Some(_) => {
            Err(usage_error!("a lab starts its own Prometheus: use etcdtop lab --prometheus, without a URL"))
        }
    }
}

impl PrometheusOfLab {
    /// Returns `None` without `--prometheus`.
    pub(super) async fn start(
        args: &LabArgs,
        endpoints: &[Endpoint],
        access: &ConnectionOptions,
        directory: &Path,
        launcher: &Path,
    ) -> Result<Option<Self>> {
        if args.prometheus.is_none() {
            return Ok(None);
        }
        note!("starting Prometheus ...");
        let server = LabPrometheus::start(endpoints, access, directory, Some(launcher)).await?;
        let etcdtop = format!("etcdtop --prometheus {}", server.url());
        let addresses = endpoints.iter().map(|e| e.raw().trim_start_matches("http://")).join(",");
        let mut dashboard = format!("{etcdtop} --endpoints {addresses}");
        if let Some(file) = &access.tls.cacert {
            dashboard += &format!(" --cacert {}", shell_quoted(&file.display().to_string()));
        }
        let commands = [
            ("the metric history on a second dashboard", dashboard),
            ("a replay", format!("{etcdtop} replay --from -1h --prometheus-selector cluster=lab")),
            ("the fleet", format!("{etcdtop} --all-contexts")),
        ];
        Ok(Some(Self { server, commands }))
    }

    pub(super) fn print(&self) {
        stderr_line!("Prometheus scrapes the lab at {}", self.server.url());
        self.commands.iter().for_each(|(purpose, command)| stderr_line!("  {command}  # {purpose}"));
    }

    /// The dashboard hides the terminal, so a note has the commands.
    pub(super) fn notice(&self) -> Notice {
        let replay = self.commands[2].1.clone();
        Notice::PrometheusOfLab {
            url: self.server.url().to_string(),
            replay,
            commands: self.commands.to_vec(),
        }
    }
}
