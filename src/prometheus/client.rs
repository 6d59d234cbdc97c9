//! Sends queries to the HTTP API: <https://prometheus.io/docs/prometheus/latest/querying/api/>.

use std::error::Error;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hyper_util::client::legacy::connect::{Connection, HttpInfo};
use jiff::Timestamp;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::header::LOCATION;
use reqwest::redirect::Policy;
use reqwest::{Client, RequestBuilder, StatusCode};
use tower::BoxError;
use tower::util::AndThenLayer;

use super::error::PrometheusError;
use super::response::{Series, read_error, read_series};
use super::secret_filter::SecretFilter;
use crate::config::{PrometheusSettings, Secret};
use crate::etcd::{TlsFiles, https_config};
use crate::host::{SudoCaller, UntrustedServer};
use crate::model::endpoint::without_secrets;
use crate::model::text::{printable, shortened};
use crate::model::units::age;
use crate::os::task::spawn_blocking;
use crate::resolver::resolve;

/// Each query must be answered within this time.
const TIMEOUT: Duration = Duration::from_secs(30);
/// A value for each member of 5,000 clusters needs 2 to 5 MiB.
const MAX_BODY: usize = 16 << 20;
const MAX_REDIRECTS: usize = 5;
/// Mimir and Cortex read the first header, Thanos the second.
const TENANT_HEADERS: [&str; 2] = ["X-Scope-OrgID", "THANOS-TENANT"];

/// A client that reads token, password and certificates once.
/// Create a new one for each task, because those files are renewed.
pub struct PrometheusClient {
    http: Client,
    settings: PrometheusSettings,
    token: Option<Secret>,
    password: Option<Secret>,
    warning: OnceLock<String>,
}

/// A static program must not ask glibc for addresses.
struct NameResolver;

impl Resolve for NameResolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move { Ok(Box::new(resolve(name.as_str(), 0).await?.into_iter()) as Addrs) })
    }
}

impl PrometheusClient {
    /// Fails if a file cannot be used, or if a token or a password would be sent in clear text beyond
    /// loopback.
    pub fn new(settings: &PrometheusSettings) -> Result<Self, PrometheusError> {
        let url = &settings.url.value;
        let is_tls = url.scheme() == "https";
        if !is_tls && !settings.is_loopback() && (settings.token_file.is_some() || settings.user.is_some()) {
            return Err(PrometheusError::ClearText { address: settings.address() });
        }
        let files = TlsFiles {
            cacert: settings.cacert.clone(),
            cert: settings.cert.clone(),
            key: settings.key.clone(),
            ..TlsFiles::default()
        };
        let tls = https_config(if is_tls { Some(files) } else { None }, "--prometheus-")
            .map_err(|error| PrometheusError::Tls { reason: printable(&error.to_string()).into_owned() })?;
        // The tenant and the client certificate would follow a redirect, even if the library removes the
        // token.
        let origin = url.origin();
        let redirects = Policy::custom(move |attempt| {
            let is_allowed = attempt.url().origin() == origin && attempt.previous().len() <= MAX_REDIRECTS;
            if is_allowed { attempt.follow() } else { attempt.stop() }
        });
        let builder = Client::builder()
            .tls_backend_preconfigured(tls)
            .dns_resolver(Arc::new(NameResolver))
            .redirect(redirects)
            .timeout(TIMEOUT)
            .user_agent(concat!("etcdtop/", env!("CARGO_PKG_VERSION")));
        // As in Go, loopback is never reached through a proxy.
        let mut builder = if settings.is_loopback() { builder.no_proxy() } else { builder };
        let token = read_secret("token", settings.token_file.as_deref())?;
        let password = read_secret("password", settings.password_file.as_deref())?;
        if let Some(caller) = token.iter().chain(&password).find_map(Secret::hidden_from) {
            builder = builder
                .connector_layer(AndThenLayer::new(move |connection| check_server(connection, caller)));
        }
        Ok(Self {
            http: builder.build().map_err(|e| PrometheusError::Client { cause: cause(&e) })?,
            token,
            password,
            settings: settings.clone(),
            warning: OnceLock::new(),
        })
    }

    pub(super) const fn settings(&self) -> &PrometheusSettings {
        &self.settings
    }

    /// Returns the first warning of the server, such as that of Thanos about a partial response.
    pub(super) fn warning(&self) -> Option<PrometheusError> {
        self.warning.get().cloned().map(PrometheusError::ServerWarning)
    }

    /// Evaluates a query at one time, or else now, and calls `each` for every series.
    pub(super) async fn query(
        &self,
        query: &str,
        at: Option<Timestamp>,
        each: impl FnMut(Series) -> Result<(), PrometheusError>,
    ) -> Result<(), PrometheusError> {
        // A scrape in the same second must be included.
        let time =
            Vec::from_iter(at.map(|at| ("time", at.as_second() + i64::from(at.subsec_nanosecond() > 0))));
        self.read(&self.get("query", query, &time).await?, each)
    }

    /// Evaluates a query at each step from `start` to `end`. All three are in seconds.
    pub(super) async fn query_range(
        &self,
        query: &str,
        [start, end, step]: [i64; 3],
        each: impl FnMut(Series) -> Result<(), PrometheusError>,
    ) -> Result<(), PrometheusError> {
        let body = self.get("query_range", query, &[("start", start), ("end", end), ("step", step)]).await?;
        self.read(&body, each)
    }

    fn read(
        &self,
        body: &[u8],
        each: impl FnMut(Series) -> Result<(), PrometheusError>,
    ) -> Result<(), PrometheusError> {
        if let Some(warning) = read_series(body, &self.settings.address(), each)? {
            self.warning.get_or_init(|| self.secret_filter().quote(&warning));
        }
        Ok(())
    }

    fn secret_filter(&self) -> SecretFilter {
        SecretFilter::new(
            self.token.as_ref().map(Secret::expose),
            self.settings.user.as_deref(),
            self.password.as_ref().map(Secret::expose),
        )
    }

    fn error(&self, problem: String) -> PrometheusError {
        PrometheusError::Request { address: self.settings.address(), problem }
    }

    fn request(&self, path: &str, query: &str, numbers: &[(&str, i64)]) -> RequestBuilder {
        let mut url = self.settings.url.value.clone();
        url.set_path(&format!("{}/api/v1/{path}", url.path().trim_end_matches('/')));
        let numbers = numbers.iter().map(|(name, value)| (name, value.to_string()));
        url.query_pairs_mut().append_pair("query", query).extend_pairs(numbers);
        let mut request = self.http.get(url);
        if let Some(tenant) = &self.settings.tenant {
            request = TENANT_HEADERS.iter().fold(request, |request, name| request.header(*name, tenant));
        }
        match (&self.token, &self.settings.user) {
            (Some(token), _) => request.bearer_auth(token.expose()),
            (None, Some(user)) => request.basic_auth(user, self.password.as_ref().map(Secret::expose)),
            (None, None) => request,
        }
    }

    async fn get(
        &self,
        path: &str,
        query: &str,
        numbers: &[(&str, i64)],
    ) -> Result<Vec<u8>, PrometheusError> {
        tracing::debug!(?numbers, "Prometheus {path}: {query}");
        let mut response =
            self.request(path, query, numbers).send().await.map_err(|e| self.error(describe_failure(&e)))?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(|e| self.error(describe_failure(&e)))? {
            if body.len() + chunk.len() > MAX_BODY {
                return Err(PrometheusError::TooMuch(format!("more than {} MiB", MAX_BODY >> 20)));
            }
            body.extend_from_slice(&chunk);
        }
        if response.status().is_success() {
            return Ok(body);
        }
        Err(self.error(self.describe_refusal(&response, &body)))
    }

    fn describe_refusal(&self, response: &reqwest::Response, body: &[u8]) -> String {
        let status = response.status();
        if status.is_redirection() {
            let to = response.headers().get(LOCATION).and_then(|to| to.to_str().ok()).unwrap_or_default();
            let to = self.secret_filter().quote(&without_secrets(to));
            return format!(
                "redirects to {to}, and etcdtop follows no redirect to another server: correct --prometheus"
            );
        }
        match status {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => format!(
                "refuses access ({status}): check --prometheus-token-file, --prometheus-user and \
                 --prometheus-tenant"
            ),
            StatusCode::NOT_FOUND => {
                "has no /api/v1/query: the URL must end before /api/v1, usually with the port, and for \
                 Mimir with /prometheus"
                    .into()
            }
            _ => format!("returned {status} ({}): check its log", read_error(body, &self.secret_filter())),
        }
    }
}

async fn check_server<C: Connection>(connection: C, caller: SudoCaller) -> Result<C, BoxError> {
    let mut extras = http::Extensions::new();
    connection.connected().get_extras(&mut extras);
    let ends = extras.remove::<HttpInfo>().ok_or(UntrustedServer::MayBeSudoCaller)?;
    spawn_blocking(move || caller.check_connection(ends.local_addr(), ends.remote_addr())).await??;
    Ok(connection)
}

fn read_secret(name: &'static str, file: Option<&Path>) -> Result<Option<Secret>, PrometheusError> {
    let Some(file) = file else { return Ok(None) };
    match Secret::read(file) {
        Ok(secret) => Ok(Some(secret)),
        Err(error) => {
            let file = printable(&file.display().to_string()).into_owned();
            Err(PrometheusError::SecretFile { name, file, cause: error.to_string() })
        }
    }
}

/// The outer errors only repeat the URL with the whole query.
fn cause(error: &(dyn Error + 'static)) -> String {
    let innermost = std::iter::successors(Some(error), |&e| e.source()).last().unwrap_or(error);
    printable(&shortened(innermost.to_string().trim(), 160)).into_owned()
}

fn describe_failure(error: &reqwest::Error) -> String {
    if error.is_timeout() {
        return format!("did not respond within {}: check its load and the network", age(TIMEOUT));
    }
    let cause = cause(error);
    let cause = cause.split(" (os error").next().unwrap_or_default();
    let mut sources = std::iter::successors(error.source(), |&e| e.source());
    let lowercase = cause.to_lowercase();
    let remedy = if sources.any(<dyn Error>::is::<UntrustedServer>) {
        "if it is your Prometheus or tunnel, use a token or password file that you own"
    } else if error.is_builder() {
        "a token and a tenant must be one line of ASCII"
    } else if lowercase.contains("invalidcontenttype") {
        "this port has no TLS, so use http://"
    } else if lowercase.contains("certificate") {
        "check --prometheus-cacert and --prometheus-cert"
    } else {
        "check the URL, and that Prometheus runs"
    };
    format!("cannot be read ({cause}): {remedy}")
}
