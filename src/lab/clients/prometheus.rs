//! A real Prometheus that scrapes the members of a lab.

use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Duration;

use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::etcd::http::HttpConnection;
use crate::etcd::{ConnectionOptions, Dialer};
use crate::host::binaries::{BinariesError, cache_directory};
use crate::host::child;
use crate::model::Endpoint;
use crate::model::endpoint::Transport;
use crate::os::runner;
use crate::os::{files, programs};
use crate::sandbox::{SandboxError, free_ports, parse_endpoint};

const START_TIMEOUT: Duration = Duration::from_secs(120);

/// Dropping it kills the server.
#[derive(Debug)]
pub struct LabPrometheus {
    url: String,
    child: Child,
}

/// Finds a program in the cache of `tools/scripts/fetch-tools`, or in `PATH`. The error says how to get it.
pub fn find_tool(name: &str) -> Result<PathBuf, SandboxError> {
    let cached = cache_directory().join(name).join("bin").join(name);
    let found = std::iter::once(cached).chain(programs::in_path(name)).find(|program| program.is_file());
    found.ok_or_else(|| BinariesError::NoTool { name: name.to_owned() }.into())
}

impl LabPrometheus {
    /// Starts Prometheus on loopback, with its files below `directory`.
    /// The label `pod` has the names `m1`, `m2` and so on.
    pub async fn start(
        endpoints: &[Endpoint],
        access: &ConnectionOptions,
        directory: &Path,
        launcher: Option<&Path>,
    ) -> Result<Self, SandboxError> {
        let is_tls = endpoints.iter().any(|endpoint| endpoint.transport() == Transport::Tls);
        let tls = &access.tls;
        // JSON is valid YAML.
        let config = json!({
            "global": { "scrape_interval": "2s" },
            "scrape_configs": [{
                "job_name": "etcd",
                "scheme": if is_tls { "https" } else { "http" },
                "tls_config": { "ca_file": tls.cacert, "cert_file": tls.cert, "key_file": tls.key },
                "static_configs": (1..).zip(endpoints).map(scrape_target).collect::<Vec<_>>(),
            }],
        });
        let file = directory.join("prometheus.yml");
        files::write(&file, config.to_string()).map_err(SandboxError::host("cannot configure Prometheus"))?;
        let port = free_ports(1).map_err(SandboxError::host("cannot find a free port"))?[0];
        let args = [
            format!("--config.file={}", file.display()),
            format!("--storage.tsdb.path={}", directory.join("prometheus").display()),
            format!("--web.listen-address=127.0.0.1:{port}"),
        ];
        Self::run(&find_tool("prometheus")?, &args, port, directory, launcher).await
    }

    /// Starts a server with the HTTP API of Prometheus, and waits until it is ready on `port`.
    /// Its log goes into `directory`.
    pub async fn run(
        program: &Path,
        args: &[String],
        port: u16,
        directory: &Path,
        launcher: Option<&Path>,
    ) -> Result<Self, SandboxError> {
        let log_path = directory.join(format!("prometheus-{port}.log"));
        let log = files::append_output(&log_path)
            .map_err(SandboxError::host("cannot open the log of Prometheus"))?;
        let mut command = child::child_command(launcher, program).map_err(SandboxError::Program)?;
        // In its own process group, so that Ctrl-C in the terminal does not reach it.
        command.process_group(0).args(args).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        let child = runner::spawn(command).map_err(SandboxError::host("cannot start Prometheus"))?;
        let server = Self { url: format!("http://127.0.0.1:{port}"), child };
        let endpoint = parse_endpoint(&server.url)?;
        let dialer = Dialer::new(ConnectionOptions::default(), std::slice::from_ref(&endpoint));
        let dialer = dialer.map_err(SandboxError::host("Prometheus"))?;
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            let reply =
                HttpConnection::default().get(&dialer, &endpoint, "/-/ready", Duration::from_secs(5)).await;
            if reply.is_ok_and(|reply| reply.status.is_success()) {
                return Ok(server);
            }
            if runner::has_exited(&server.child) || Instant::now() > deadline {
                let log = files::read_to_string(&log_path).unwrap_or_default();
                let log = log.lines().last().unwrap_or_default().to_owned();
                return Err(SandboxError::NotReady {
                    member: "Prometheus".into(),
                    reason: "it does not respond".into(),
                    log,
                });
            }
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Returns `http://127.0.0.1:PORT`.
    pub fn url(&self) -> &str {
        &self.url
    }
}

fn scrape_target((number, endpoint): (u8, &Endpoint)) -> serde_json::Value {
    let address = endpoint.raw().split_once("://").map_or(endpoint.raw(), |(_, address)| address);
    json!({ "targets": [address], "labels": { "pod": format!("m{number}"), "cluster": "lab" } })
}

impl Drop for LabPrometheus {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
