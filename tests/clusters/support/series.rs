//! Generated metrics of etcd, and real servers that store them. The benchmark uses this file too.

use std::fmt::Write as _;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use etcdtop::lab::{LabPrometheus, find_tool};
use etcdtop::sandbox::free_ports;
use tempfile::TempDir;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerKind {
    Prometheus,
    VictoriaMetrics,
}

/// The server stops before its directory is removed.
pub struct MetricsServer {
    pub server: LabPrometheus,
    _directory: TempDir,
}

/// Values of one scrape.
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools)] // independent metrics
pub struct MemberMetrics {
    pub id: u64,
    pub is_up: bool,
    pub has_leader: bool,
    pub is_leader: bool,
    pub db_size: u64,
    pub revision: u64,
    /// Each peer has its id, and whether the member is connected to it.
    pub peers: Vec<(u64, bool)>,
}

impl MemberMetrics {
    /// Returns a member of a healthy cluster with these ids. The first one leads.
    pub fn healthy(ids: &[u64], index: usize) -> Self {
        let peers = ids.iter().filter(|id| **id != ids[index]).map(|id| (*id, true)).collect();
        Self {
            id: ids[index],
            is_up: true,
            has_leader: true,
            is_leader: index == 0,
            db_size: 100 << 20,
            revision: 7,
            peers,
        }
    }
}

/// Samples in the text format, oldest first.
#[derive(Default)]
pub struct GeneratedSeries(String);

impl GeneratedSeries {
    /// Adds a scrape of the target with these labels, at a time in seconds.
    pub fn add(&mut self, at: i64, labels: &str, member: &MemberMetrics) {
        let mut add = |name: &str, own: &str, value: u64| {
            writeln!(self.0, "{name}{{{own}{labels}}} {value} {at}").unwrap();
        };
        add("up", "", member.is_up.into());
        if !member.is_up {
            return;
        }
        add("etcd_server_has_leader", "", member.has_leader.into());
        add("etcd_server_is_leader", "", member.is_leader.into());
        add("etcd_server_is_learner", "", 0);
        add("etcd_server_id", &format!("server_id=\"{:x}\",", member.id), 1);
        add("etcd_server_version", "server_version=\"3.7.3\",", 1);
        add("etcd_server_quota_backend_bytes", "", 2 << 30);
        add("etcd_mvcc_db_total_size_in_bytes", "", member.db_size);
        add("etcd_mvcc_db_total_size_in_use_in_bytes", "", member.db_size / 10 * 9);
        add("etcd_debugging_mvcc_current_revision", "", member.revision);
        add("etcd_mvcc_put_total", "", member.revision);
        for (peer, is_connected) in &member.peers {
            let ids = format!("Local=\"{:x}\",Remote=\"{peer:x}\",", member.id);
            add("etcd_network_active_peers", &ids, (*is_connected).into());
            if *is_connected {
                add(
                    "etcd_network_peer_received_bytes_total",
                    &format!("From=\"{peer:x}\","),
                    at.unsigned_abs(),
                );
            } else {
                add("etcd_network_peer_sent_failures_total", &format!("To=\"{peer:x}\","), at.unsigned_abs());
            }
        }
    }

    /// Removes `up`, which a federation of etcd's metrics does not have.
    #[allow(dead_code)] // the benchmark does not use it
    pub fn remove_up(&mut self) {
        self.0 = self.0.split_inclusive('\n').filter(|line| !line.starts_with("up{")).collect();
    }

    /// Adds a series that [`Self::add`] does not write.
    pub fn add_other(&mut self, at: i64, series: &str, value: impl std::fmt::Display) {
        writeln!(self.0, "{series} {value} {at}").unwrap();
    }
}

impl MetricsServer {
    /// Starts a server with these samples. `config` is its scrape configuration, and `args` are further flags.
    pub async fn start(
        kind: ServerKind,
        series: &GeneratedSeries,
        config: &str,
        args: &[String],
        launcher: &Path,
    ) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name).display().to_string();
        std::fs::write(path("config"), config).unwrap();
        let port = free_ports(1).unwrap()[0];
        let (name, own) = match kind {
            ServerKind::Prometheus => {
                if !series.0.is_empty() {
                    std::fs::write(path("series"), format!("{}# EOF\n", series.0)).unwrap();
                    let mut promtool = Command::new(find_tool("promtool").unwrap());
                    promtool.args(["tsdb", "create-blocks-from", "--max-block-duration=200h", "openmetrics"]);
                    let output = promtool.args([path("series"), path("data")]).output().unwrap();
                    assert!(output.status.success(), "{output:?}");
                }
                let (config, data) = (format!("--config.file={}", path("config")), path("data"));
                let own = [
                    config,
                    format!("--storage.tsdb.path={data}"),
                    format!("--web.listen-address=127.0.0.1:{port}"),
                ];
                ("prometheus", own)
            }
            ServerKind::VictoriaMetrics => {
                let (config, data) = (format!("-promscrape.config={}", path("config")), path("data"));
                (
                    "victoria-metrics",
                    [config, format!("-storageDataPath={data}"), format!("-httpListenAddr=127.0.0.1:{port}")],
                )
            }
        };
        let (program, args) = (find_tool(name).unwrap(), [&own, args].concat());
        let server =
            LabPrometheus::run(&program, &args, port, directory.path(), Some(launcher)).await.unwrap();
        if kind == ServerKind::VictoriaMetrics && !series.0.is_empty() {
            // The server reads times in milliseconds.
            request(server.url(), "POST /api/v1/import/prometheus", &series.0.replace('\n', "000\n"));
            wait_for_import(server.url(), series.0.lines().count());
        }
        Self { server, _directory: directory }
    }

    pub fn url(&self) -> &str {
        self.server.url()
    }
}

/// `VictoriaMetrics` responds to an import before all samples can be found.
fn wait_for_import(url: &str, samples: usize) {
    let export =
        "GET /api/v1/export/csv?format=__value__&start=1&end=4000000000&match%5B%5D=%7B__name__!%3D%22%22%7D";
    let deadline = Instant::now() + Duration::from_secs(600); // the benchmarks import 5,000 clusters;
    loop {
        let found = request(url, export, "").lines().count();
        // The index of each day can be later than the samples.
        request(url, "POST /internal/force_flush", "");
        if found == samples {
            return;
        }
        assert!(Instant::now() < deadline, "VictoriaMetrics has {found} of {samples} samples");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Sends a request such as `GET /path`, and returns the body of the response.
pub fn request(url: &str, line: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(url.trim_start_matches("http://")).unwrap();
    let head = format!("{line} HTTP/1.0\r\nContent-Length: {}\r\n\r\n", body.len());
    stream.write_all([head.as_str(), body].concat().as_bytes()).unwrap();
    let mut reply = String::new();
    stream.read_to_string(&mut reply).unwrap();
    assert!(reply.starts_with("HTTP/1.0 20"), "{reply}");
    reply.split_once("\r\n\r\n").unwrap().1.to_owned()
}
