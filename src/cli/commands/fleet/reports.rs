//! `status`, `health` and `diagnose` with `--all-contexts`: one row for each cluster. Up to 16 clusters are
//! asked at the same time, each with its own timeout, so that a hung one does not delay the others.
//! `diagnose` adds the other clusters of Prometheus.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use color_eyre::eyre::eyre;
use color_eyre::{Report, Result};
use futures_util::stream::{self, StreamExt};
use jiff::Timestamp;
use serde::Serialize;
use serde::ser::{SerializeMap, Serializer};
use serde_json::value::{RawValue, to_raw_value};
use tokio::time::timeout;

use super::contexts::{FleetReport, load_contexts_only, load_fleet, warn};
use crate::cli::collector::Reach;
use crate::cli::commands::diagnose::args::DiagnoseArgs;
use crate::cli::commands::diagnose::{self, DiagnosisReport};
use crate::cli::commands::inspect::{health, status};
use crate::cli::connect::output_format;
use crate::cli::exit::Exit;
use crate::cli::global_args::GlobalArgs;
use crate::cli::output::{format_revision, or_dash, print, print_json, table};
use crate::cli::runtime::run_async;
use crate::config::{FleetContext, FleetContexts, OutputFormat, PrometheusSettings, Settings};
use crate::dashboard::keymap;
use crate::dashboard::state::Keymap;
use crate::etcd::ConnectionOptions;
use crate::model::cluster::fleet::{ClusterSummary, ContextStatus, FleetSummary, NOT_IN_METRICS};
use crate::model::units::{age, latency, percent, time_between};
use crate::model::{ClusterEvidence, Order, Verdict, VerdictKind};
use crate::prometheus::{FleetDiagnosis, PrometheusError, ScrapedFleet};

const MAX_PARALLEL: usize = 16;

struct ReportFormat {
    /// The JSON field with the result for one cluster.
    field: &'static str,
    /// The columns between verdict and reason.
    head: &'static [&'static str],
    /// The columns that are aligned to the right.
    right: &'static [usize],
    /// Whether the exit codes are those of monitoring plugins.
    is_plugin: bool,
}

struct ContextReport {
    verdict: Verdict,
    exit: Exit,
    cells: Vec<String>,
    /// The same JSON as for a single cluster.
    json: Box<RawValue>,
    evidence: Option<Arc<ClusterEvidence>>,
}

/// The place of a cluster in Prometheus. If Prometheus has failed, only the URL is known.
#[derive(Serialize)]
struct PrometheusJson {
    url: String,
    name: Option<String>,
    selector: Option<String>,
    scraped_at: Option<Timestamp>,
}

struct ContextResult<'a> {
    /// The name of the context, or of the cluster in Prometheus.
    context: String,
    prometheus: Option<PrometheusJson>,
    report: Result<ContextReport>,
    format: &'a ReportFormat,
}

/// The timeout for one context: discovery, connection and one call, with a reserve.
fn context_timeout(settings: &Settings) -> Duration {
    settings.dial_timeout.value * 2 + settings.command_timeout.value + Duration::from_secs(3)
}

pub fn status(global: &GlobalArgs) -> Result<Exit> {
    let contexts = load_contexts_only(global)?;
    let format = ReportFormat {
        field: "status",
        head: &["OK", "CAN LOSE", "LEADER", "DB SIZE", "OF QUOTA", "VERSION", "REVISION"],
        right: &[0, 1, 3, 4, 6],
        is_plugin: false,
    };
    run_for_all(contexts, &format, None, &async |settings: &Settings, access| {
        let status =
            within(context_timeout(settings), status::fetch(settings, access, Reach::Cluster)).await?;
        let summary = ClusterSummary::new(&status.evidence, status.verdict.clone(), None);
        let cells = vec![
            or_dash(summary.members.map(|n| format!("{}/{n}", summary.healthy_count))),
            or_dash(summary.tolerated_failures),
            or_dash(summary.leader),
            or_dash(summary.db),
            or_dash(summary.db.zip(summary.quota).map(|(size, quota)| percent(size.share_of(quota)))),
            or_dash(Some(summary.versions).filter(|v| !v.is_empty())),
            or_dash(summary.revision.map(format_revision)),
        ];
        let json = to_raw_value(&status::json(&status.evidence, &status.verdict))?;
        Ok(ContextReport { exit: status.exit(), verdict: status.verdict, cells, json, evidence: None })
    })
}

pub fn health(global: &GlobalArgs) -> Result<Exit> {
    let contexts = load_contexts_only(global)?;
    let format = ReportFormat {
        field: "health",
        head: &["HEALTH", "HEALTHY", "SLOWEST READ"],
        right: &[1, 2],
        is_plugin: true,
    };
    run_for_all(contexts, &format, None, &async |settings: &Settings, access| {
        let limit = context_timeout(settings) + settings.command_timeout.value;
        let health = within(limit, health::fetch(settings, access, Reach::Cluster)).await?;
        let status = health.status();
        let healthy = health.members.iter().filter(|m| m.healthy).count();
        let cells = vec![
            status.to_string(),
            format!("{healthy}/{}", health.members.len()),
            or_dash(health.members.iter().filter_map(|m| m.read_time).max().map(latency)),
        ];
        let json = to_raw_value(&health.json())?;
        Ok(ContextReport { exit: Exit::Plugin(status), verdict: health.verdict, cells, json, evidence: None })
    })
}

pub fn diagnose(global: &GlobalArgs, args: &DiagnoseArgs) -> Result<Exit> {
    let contexts = load_fleet(global)?;
    if args.accept_change || args.data_dir.is_some() || !args.log.is_empty() {
        return Err(usage_error!(
            "--accept-change, --data-dir and --log are for one cluster: remove --all-contexts"
        ));
    }
    let keys = keymap(&contexts.common)?;
    let format = ReportFormat {
        field: "diagnosis",
        head: &["WORST", "FINDINGS", "SNAPSHOT"],
        right: &[1, 2],
        is_plugin: true,
    };
    run_for_all(contexts, &format, Some(&keys), &async |settings: &Settings, access| {
        // The duration of a hash check depends on the size of the keys, so there is no timeout for it here.
        let limit = if args.hashkv { Duration::MAX } else { context_timeout(settings) + args.duration };
        let mut notes = Vec::new();
        let observing = diagnose::observe(settings, access, args, &keys, Reach::Cluster, &mut notes);
        let report = within(limit, Box::pin(observing)).await;
        for note in notes {
            warning!("{note}");
        }
        diagnosis_report(&report?)
    })
}

/// Each call has its own timeout. This one is for unexpected delays.
async fn within<T>(limit: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(limit, work).await.map_err(|_| eyre!("timed out after {}", age(limit)))?
}

fn diagnosis_report(report: &DiagnosisReport<'_>) -> Result<ContextReport> {
    let diagnosis = &report.diagnosis;
    let cells = vec![
        or_dash(diagnosis.findings().first().map(|f| f.severity.as_str())),
        diagnosis.findings().len().to_string(),
        or_dash(report.snapshot_age.map(age)),
    ];
    let json = to_raw_value(&report.json())?;
    let evidence =
        if diagnosis.evidence().is_from_prometheus { None } else { Some(Arc::clone(diagnosis.evidence())) };
    Ok(ContextReport {
        exit: report.exit(),
        verdict: diagnosis.verdict_with_worst_finding(),
        cells,
        json,
        evidence,
    })
}

/// Returns the clusters of Prometheus that no context has shown, and one result with an error if data is
/// missing.
fn prometheus_results<'a>(
    fleet: Result<ScrapedFleet, PrometheusError>,
    settings: &PrometheusSettings,
    contexts: &[ContextResult<'_>],
    format: &'a ReportFormat,
    keys: &Keymap,
) -> Vec<ContextResult<'a>> {
    let fleet = match fleet {
        Ok(fleet) => fleet,
        Err(error) => return vec![prometheus_failure(error.into(), settings, format)],
    };
    if let Some(notice) = &fleet.notice {
        note!("{notice}");
    }
    let views = contexts.iter().filter_map(|context| context.report.as_ref().ok()?.evidence.as_deref());
    let shown: BTreeSet<_> = views.filter_map(|view| fleet.position_of(view)).collect();
    let mut results = Vec::new();
    for (position, FleetDiagnosis { cluster, diagnosis, summary }) in fleet.diagnoses().enumerate() {
        if shown.contains(&position) {
            continue;
        }
        let report = diagnosis_report(&DiagnosisReport::new(keys, diagnosis));
        let source = PrometheusJson {
            url: settings.address(),
            name: Some(cluster.name.clone()),
            selector: summary.selector,
            scraped_at: summary.answered,
        };
        results.push(ContextResult {
            context: cluster.name.clone(),
            prometheus: Some(source),
            report,
            format,
        });
    }
    if let Some(error) = fleet.problem.clone() {
        results.push(prometheus_failure(error.into(), settings, format));
    }
    results
}

/// Returns the row for an error of Prometheus itself.
fn prometheus_failure<'a>(
    error: Report,
    settings: &PrometheusSettings,
    format: &'a ReportFormat,
) -> ContextResult<'a> {
    let source = PrometheusJson { url: settings.address(), name: None, selector: None, scraped_at: None };
    ContextResult { context: "Prometheus".into(), prometheus: Some(source), report: Err(error), format }
}

/// Runs `ask` for every context and prints the results, worst first, or in order of arrival with jsonl.
/// With `keys`, Prometheus adds a diagnosis of its clusters.
fn run_for_all(
    contexts: FleetContexts,
    format: &ReportFormat,
    keys: Option<&Keymap>,
    ask: &impl AsyncFn(&Settings, ConnectionOptions) -> Result<ContextReport>,
) -> Result<Exit> {
    warn(&contexts.each);
    if keys.is_some() {
        for warning in &contexts.common.warnings {
            warning!("{warning}");
        }
    }
    let output = output_format(&contexts.common);
    let prometheus = contexts.common.prometheus.as_ref().zip(keys);
    let asking = contexts.each.into_iter().map(async |FleetContext { name, settings }| {
        let report = async {
            let settings = settings?;
            ask(&settings, ConnectionOptions::from_settings(&settings)?).await
        };
        ContextResult { context: name, prometheus: None, report: report.await, format }
    });
    let mut results = Vec::new();
    run_async(async {
        let mut finished = std::pin::pin!(stream::iter(asking).buffer_unordered(MAX_PARALLEL));
        while let Some(result) = finished.next().await {
            if output == OutputFormat::Jsonl {
                print_json(&result)?;
            }
            results.push(result);
        }
        // Last, so that a slow Prometheus delays no line of a context.
        if let Some((settings, keys)) = prometheus {
            let mut fleet = ScrapedFleet::read(settings).await;
            if let Ok(fleet) = &mut fleet {
                fleet.has_short_names = contexts.common.has_short_names();
            }
            let others = prometheus_results(fleet, settings, &results, format, keys);
            if output == OutputFormat::Jsonl {
                others.iter().try_for_each(print_json)?;
            }
            results.extend(others);
        }
        Ok(())
    })?;
    results
        .order_by(|a, b| b.status().rank().cmp(&a.status().rank()).then_with(|| a.context.cmp(&b.context)));
    match output {
        OutputFormat::Table => print_table(&results, format, prometheus.is_some())?,
        OutputFormat::Json => print_json(&FleetReport { contexts: &results })?,
        OutputFormat::Jsonl => {}
    }
    Ok(Exit::worst(results.iter().map(ContextResult::exit)))
}

fn print_table(results: &[ContextResult<'_>], format: &ReportFormat, has_prometheus: bool) -> Result<()> {
    let mut head = vec![if has_prometheus { "CLUSTER" } else { "CONTEXT" }, "VERDICT"];
    let right: Vec<_> = format.right.iter().map(|column| column + head.len()).collect();
    head.extend_from_slice(format.head);
    if has_prometheus {
        head.push("AGE");
    }
    head.push("REASON");
    let clusters = results.iter().filter(|result| result.is_cluster());
    let summary = FleetSummary::from_statuses(clusters.map(ContextResult::status));
    let rows = results.iter().map(|result| result.row(has_prometheus));
    print(&format!("{}\n{summary}\n", table(&head, rows, &right)))?;
    if results.iter().any(|result| result.prometheus.is_some() && result.report.is_ok()) {
        print(&format!(
            "AGE is the time since Prometheus scraped the cluster. In those rows, alarms are estimated from \
             the metrics.\n\
             Not checked there: {NOT_IN_METRICS}\n"
        ))?;
    }
    Ok(())
}

impl ContextResult<'_> {
    /// Returns `false` for an error of Prometheus itself.
    fn is_cluster(&self) -> bool {
        self.prometheus.as_ref().is_none_or(|source| source.name.is_some())
    }

    fn exit(&self) -> Exit {
        match &self.report {
            Ok(report) => report.exit,
            Err(_) if self.format.is_plugin => Exit::PLUGIN_ERROR,
            Err(error) => Exit::from_error(error),
        }
    }

    fn status(&self) -> ContextStatus {
        match (self.report.as_ref().map(|report| report.verdict.kind), &self.prometheus) {
            (Ok(VerdictKind::Connecting) | Err(_), Some(_)) => ContextStatus::NoData,
            (Ok(kind), _) => ContextStatus::Polled(kind),
            (Err(_), None) => ContextStatus::ConfigError,
        }
    }

    fn row(&self, has_age: bool) -> Vec<String> {
        let (headline, cells, reason) = match &self.report {
            Ok(r) => (r.verdict.headline.as_str(), r.cells.clone(), r.verdict.reason.to_string()),
            Err(error) => {
                let cells = vec!["-".to_owned(); self.format.head.len()];
                (self.status().as_str(), cells, format!("{error:#}"))
            }
        };
        let mut row = vec![self.context.clone(), headline.to_owned()];
        row.extend(cells);
        if has_age {
            row.push(match &self.prometheus {
                Some(source) => or_dash(source.scraped_at.map(|at| age(time_between(at, Timestamp::now())))),
                None => "live".into(),
            });
        }
        row.push(reason);
        row
    }
}

impl Serialize for ContextResult<'_> {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        let mut map = s.serialize_map(None)?;
        map.serialize_entry("context", &self.prometheus.is_none().then_some(&self.context))?;
        if let Some(prometheus) = &self.prometheus {
            map.serialize_entry("prometheus", prometheus)?;
        }
        map.serialize_entry(self.format.field, &self.report.as_ref().ok().map(|report| &report.json))?;
        map.serialize_entry("error", &self.report.as_ref().err().map(|e| format!("{e:#}")))?;
        map.serialize_entry("exit", &self.exit())?;
        map.end()
    }
}
