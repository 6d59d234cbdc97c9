//! Compares the settings of the API server on this host with what etcd listens on and trusts.
//!
//! Only the URLs of `--etcd-servers` that lead to this host are checked. The first problem is reported:
//! 1. No process listens at the URL.
//! 2. etcd listens there with the other scheme.
//! 3. With TLS: the API server has no certificate, a file is missing, or the files do not fit together.
//!
//! Example: the API server has `https://127.0.0.1:2379`, and etcd listens at `http://127.0.0.1:2379`.
//! That is problem 2.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use super::certificates::{
    is_missing_file, is_other_key, lacks_client_usage, lacks_host, missing_issuer, read_chain,
};
use crate::advice::installation::layout::MANIFEST_DIRECTORY;
use crate::host::files::HostFiles;
use crate::host::process::procfs::HostProcess;
use crate::host::process::trust::HostTrust;
use crate::host::settings::reader::parse_flags;
use crate::host::settings::setup::EtcdSetup;
use crate::host::settings::static_pods::{API_SERVER, read_manifest};
use crate::host::sockets::listening_sockets;
use crate::model::Endpoint;
use crate::model::endpoint::Transport;
use crate::model::host::settings::{ApiServerProblem, ApiServerReport, MemberSettings, TlsProblem, covers};
use crate::model::installation::InstallationKind;

const FILE_FLAGS: [&str; 3] = ["etcd-cafile", "etcd-certfile", "etcd-keyfile"];

struct ApiServer {
    source: String,
    urls: String,
    has_certificate: bool,
    /// The paths on the host, in the order of [`FILE_FLAGS`].
    files: [Option<PathBuf>; 3],
}

impl ApiServer {
    /// Beside a distribution, this manifest is left from an earlier installation.
    fn from_pod(host: &HostFiles, kind: InstallationKind) -> Option<Self> {
        if kind.layout().launcher.is_some() {
            return None;
        }
        let path = Path::new(MANIFEST_DIRECTORY).join(API_SERVER);
        let pod = read_manifest(host, &path)?;
        Some(Self {
            source: path.display().to_string(),
            urls: pod.flag("etcd-servers")?,
            has_certificate: pod.flag("etcd-certfile").is_some(),
            files: FILE_FLAGS.map(|name| pod.host_path(pod.flag(name)?.as_ref())),
        })
    }

    fn from_process(host: &HostFiles) -> Option<Self> {
        let trust = HostTrust::read(host);
        let process = HostProcess::find_in(&host.path("/proc"), |name| name == "kube-apiserver")
            .into_iter()
            .find(|p| trust.has_user(p.uid) && !p.can_be_setuid() && trust.has_host_network(p))?;
        let flags = parse_flags(&process.command_line());
        Some(Self {
            source: "the flags of kube-apiserver".into(),
            urls: flags.get("etcd-servers")?.clone(),
            has_certificate: flags.contains_key("etcd-certfile"),
            files: FILE_FLAGS
                .map(|name| Some(process.path("root").join(flags.get(name)?.strip_prefix('/')?))),
        })
    }
}

/// Returns the first problem. `running` has the settings of an etcd in the network of this host.
pub(super) fn api_server_report(
    host: &HostFiles,
    setup: &EtcdSetup,
    running: &MemberSettings,
) -> Option<ApiServerReport> {
    let server = ApiServer::from_pod(host, setup.kind).or_else(|| ApiServer::from_process(host))?;
    let urls = Endpoint::parse_list(&server.urls).ok()?;
    let listeners = running.urls("listen-client-urls");
    if listeners.is_empty() {
        return None;
    }
    let local_urls = urls.iter().filter(|url| is_local(url, &running.addresses));
    let mut problems =
        local_urls.filter_map(|url| Some((url.clone(), url_problem(host, setup, &server, &listeners, url)?)));
    let (url, problem) = problems.next()?;
    let has_other_url = problems.count() + 1 < urls.len();
    Some(ApiServerReport { source: server.source.into(), url, listeners, problem, has_other_url })
}

fn url_problem(
    host: &HostFiles,
    setup: &EtcdSetup,
    server: &ApiServer,
    listeners: &[Endpoint],
    url: &Endpoint,
) -> Option<ApiServerProblem> {
    let schemes: Vec<_> = listeners.iter().filter(|own| covers(own, url)).map(Endpoint::transport).collect();
    if schemes.is_empty() {
        return if has_listener(host, url) { None } else { Some(ApiServerProblem::NoListener) };
    }
    let scheme = url.transport();
    match scheme {
        Transport::Tls | Transport::Plain if !schemes.contains(&scheme) => {
            Some(ApiServerProblem::OtherScheme)
        }
        Transport::Tls => handshake_problem(host, setup, server, url),
        _ => None,
    }
}

/// A proxy or another etcd can serve the URL.
fn has_listener(host: &HostFiles, url: &Endpoint) -> bool {
    let Some(port) = url.tcp_port() else { return true };
    let wanted = url.host().parse::<IpAddr>().ok();
    let mut bound =
        listening_sockets(host).into_iter().filter(|s| s.local.port() == port).map(|s| s.local.ip());
    bound.any(|ip| ip.is_unspecified() || wanted.map_or(ip.is_loopback(), |wanted| wanted == ip))
}

fn handshake_problem(
    host: &HostFiles,
    setup: &EtcdSetup,
    server: &ApiServer,
    url: &Endpoint,
) -> Option<ApiServerProblem> {
    let [authority, certificate, key] = &server.files;
    // etcd demands a client certificate as soon as it has a CA file.
    let checks_clients = setup.settings.get("trusted-ca-file").is_some();
    if checks_clients && !server.has_certificate {
        return Some(ApiServerProblem::NoCertificate);
    }
    for (flag, path) in FILE_FLAGS.into_iter().zip(&server.files) {
        if path.as_ref().is_some_and(|path| is_missing_file(host, path)) {
            return Some(ApiServerProblem::File(flag, TlsProblem::MissingFile));
        }
    }
    if key.as_ref().is_some_and(|key| is_other_key(host, key, certificate.clone())) {
        return Some(ApiServerProblem::File("etcd-keyfile", TlsProblem::OtherKey));
    }
    // Each side must trust the certificate of the other.
    let of_etcd = setup.path("cert-file");
    if let Some((flag, problem)) = missing_issuer(host, "etcd-cafile", authority.clone(), of_etcd.clone()) {
        return Some(ApiServerProblem::File(flag, problem));
    }
    let trusted_by_etcd = setup.path("trusted-ca-file");
    if let Some((flag, problem)) =
        missing_issuer(host, "trusted-ca-file", trusted_by_etcd, certificate.clone())
    {
        return Some(ApiServerProblem::File(flag, problem));
    }
    if checks_clients
        && read_chain(host, certificate.clone()).first().is_some_and(|der| lacks_client_usage(der))
    {
        return Some(ApiServerProblem::File("etcd-certfile", TlsProblem::MissingClientUsage));
    }
    if read_chain(host, of_etcd).first().is_some_and(|der| lacks_host(der, url.host())) {
        return Some(ApiServerProblem::File("cert-file", TlsProblem::MissingHost(url.host().into())));
    }
    None
}

fn is_local(url: &Endpoint, addresses: &[IpAddr]) -> bool {
    url.tcp_port().is_some()
        && (url.is_loopback() || url.host().parse().is_ok_and(|ip| addresses.contains(&ip)))
}

#[cfg(test)]
mod tests {
    use super::ApiServerProblem::{NoCertificate, NoListener, OtherScheme};
    use super::*;
    use crate::host::EtcdSettings;

    #[test]
    fn urls_of_this_host_are_compared_with_the_listeners() {
        let root = tempfile::tempdir().unwrap();
        let host = HostFiles::tree(root.path(), "m1");
        std::fs::create_dir_all(host.path(MANIFEST_DIRECTORY)).unwrap();
        let mut setup = EtcdSetup::new(InstallationKind::Kubeadm, EtcdSettings::default());
        setup.settings.set("trusted-ca-file", "/ca.crt");
        let running = MemberSettings {
            values: [("listen-client-urls", "https://10.0.0.1:2379".into())].into(),
            addresses: vec![[10, 0, 0, 1].into()],
            ..MemberSettings::default()
        };
        for (flags, expected) in [
            ("https://10.0.0.1:2379 --etcd-certfile=/a.crt", None),
            ("https://10.0.0.2:2379", None),
            ("https://127.0.0.1:2379", Some((NoListener, false))),
            ("https://10.0.0.1:4001,https://10.0.0.2:2379", Some((NoListener, true))),
            ("http://10.0.0.1:2379", Some((OtherScheme, false))),
            ("https://10.0.0.1:2379", Some((NoCertificate, false))),
        ] {
            let pod = format!("spec: {{containers: [{{command: [sh, '-c', 'a --etcd-servers={flags}']}}]}}");
            std::fs::write(host.path(MANIFEST_DIRECTORY).join(API_SERVER), pod).unwrap();
            let found = api_server_report(&host, &setup, &running);
            assert_eq!(found.map(|r| (r.problem, r.has_other_url)), expected, "{flags}");
        }
    }
}
