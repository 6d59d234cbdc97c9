//! Scrapes `/metrics` of one endpoint.

use std::time::Duration;

use jiff::Timestamp;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::report::{PollMode, Reachability, ReportBody, ReportSender};
use crate::etcd::http::HttpConnection;
use crate::etcd::{Dialer, EtcdError, metrics};
use crate::model::{Endpoint, MetricsSample};

/// A member that does not answer `Status` is scraped at this interval.
const HUNG_INTERVAL: Duration = Duration::from_secs(1);

/// Each scrape comes this much earlier than the interval says, so at a different fraction of the second. The member's
/// clock is known only in whole seconds (see `ClockOffset`).
const PHASE: Duration = Duration::from_millis(61);

/// kubeadm, k3s and RKE2 also serve `/metrics` without TLS on this port.
const USUAL_METRICS_URL: &str = "http://*:2381";

/// Scrapes `/metrics` at its own interval while the member responds, and faster while it does not.
pub(super) struct MetricsScraper {
    pub(super) dialer: Dialer,
    pub(super) reports: ReportSender,
    pub(super) reachability: watch::Receiver<Reachability>,
    pub(super) mode: watch::Receiver<PollMode>,
    pub(super) trigger: watch::Receiver<u64>,
    pub(super) interval: Duration,
}

impl MetricsScraper {
    pub(super) async fn run(mut self, client_url: Endpoint) {
        let metrics_url = self.dialer.options().metrics_url.as_deref();
        let Some(mut endpoint) =
            metrics_url.map_or(Some(client_url.clone()), |url| on_host_of(&client_url, url))
        else {
            let reason = "--metrics-url cannot be used with this endpoint".to_owned();
            self.reports.send(ReportBody::Metrics(Err(reason))).await;
            // A task that ends counts as failed.
            return std::future::pending().await;
        };
        // Any user can listen on that port, and etcdtop can check its owner only on this host.
        let mut fallback = on_host_of(&client_url, USUAL_METRICS_URL)
            .filter(|url| metrics_url.is_none() && url.is_loopback());
        let mut http = HttpConnection::default();
        let mut last: Option<Instant> = None;
        loop {
            let Ok(reachability) =
                self.reachability.wait_for(|p| *p != Reachability::Unreachable).await.map(|p| *p)
            else {
                return;
            };
            let is_hung = reachability == Reachability::Hung;
            let interval = if is_hung { HUNG_INTERVAL } else { self.interval.saturating_sub(PHASE) };
            let mut awaited = false;
            tokio::select! {
                () = sleep_until(last.map_or_else(Instant::now, |at| at + interval)) => {}
                Ok(()) = self.trigger.changed() => awaited = true,
                changed = self.reachability.changed() => match changed {
                    Ok(()) => continue,
                    Err(_) => return,
                },
            }
            last = Some(Instant::now());
            let requested_at = Timestamp::now();
            if *self.mode.borrow() == PollMode::Standby {
                continue;
            }
            let limit = self.dialer.options().command_timeout;
            let limit = if is_hung { limit.min(HUNG_INTERVAL * 2) } else { limit };
            let (mut result, mut date) = scrape(&mut http, &self.dialer, &endpoint, limit).await;
            if result.is_err()
                && !is_hung
                && let Some(elsewhere) = fallback.take()
            {
                // Tried once only. Otherwise a closed port would get a connection every five seconds.
                let (mut other, dialer) = (HttpConnection::default(), self.dialer.for_guessed_port());
                if let (Ok(sample), other_date) = scrape(&mut other, &dialer, &elsewhere, limit).await {
                    tracing::info!(endpoint = %endpoint, at = %elsewhere, "found /metrics at another URL");
                    (result, date) = (Ok(sample), other_date);
                    (endpoint, http, self.dialer) = (elsewhere, other, dialer);
                }
            }
            if let Some(date) = date {
                self.reports.send_response(requested_at, false, ReportBody::Date(date)).await;
            }
            self.reports.send_response(requested_at, awaited, ReportBody::Metrics(result)).await;
        }
    }
}

type ScrapeResult = (Result<Box<MetricsSample>, String>, Option<Timestamp>);

async fn scrape(http: &mut HttpConnection, dialer: &Dialer, at: &Endpoint, limit: Duration) -> ScrapeResult {
    match http.get(dialer, at, "/metrics", limit).await {
        Ok(reply) if reply.status.is_success() => {
            (metrics::parse(&reply.body).map(Box::new).map_err(str::to_owned), reply.date)
        }
        Ok(reply) => (Err(format!("/metrics returns status {}", reply.status)), reply.date),
        // The member may be healthy: the client port of k3s serves only gRPC.
        Err(EtcdError::ConnectionLost { reason }) => {
            (Err(format!("the HTTP connection broke ({reason})")), None)
        }
        Err(error) => (Err(error.to_string()), None),
    }
}

/// Reads the `/metrics` of the member at this client URL, on a new connection.
pub(crate) async fn scrape_once(
    dialer: &Dialer,
    client_url: &Endpoint,
    limit: Duration,
) -> Option<Box<MetricsSample>> {
    let metrics_url = dialer.options().metrics_url.as_deref();
    let endpoint = metrics_url.map_or(Some(client_url.clone()), |url| on_host_of(client_url, url))?;
    scrape(&mut HttpConnection::default(), dialer, &endpoint, limit).await.0.ok()
}

/// Returns `url` with the host of the endpoint in the place of `*`.
fn on_host_of(endpoint: &Endpoint, url: &str) -> Option<Endpoint> {
    let host = endpoint.host();
    if endpoint.is_pod() && url.contains('*') {
        return Endpoint::parse(&url.replace('*', "localhost")).ok()?.in_pod(host);
    }
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    Endpoint::parse(&url.replace('*', &host)).ok()
}
