//! Compares the settings of the API server on this host with what etcd listens on and trusts.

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
    let mut problems = urls.iter().filter(|url| is_local(url, &running.addresses)).filter_map(|url| {
        let schemes: Vec<_> =
            listeners.iter().filter(|own| covers(own, url)).map(Endpoint::transport).collect();
        let problem = match url.transport() {
            _ if schemes.is_empty() => (!has_listener(host, url)).then_some(ApiServerProblem::NoListener),
            Transport::Tls if schemes.contains(&Transport::Tls) => {
                handshake_problem(host, setup, &server, url)
            }
            scheme @ (Transport::Tls | Transport::Plain) if !schemes.contains(&scheme) => {
                Some(ApiServerProblem::OtherScheme)
            }
            _ => None,
        };
        Some((url.clone(), problem?))
    });
    let (url, problem) = problems.next()?;
    let has_other_url = problems.count() + 1 < urls.len();
    Some(ApiServerReport { source: server.source.into(), url, listeners, problem, has_other_url })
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
    let missing = FILE_FLAGS
        .into_iter()
        .zip(&server.files)
        .find(|(_, path)| path.as_ref().is_some_and(|path| is_missing_file(host, path)));
    let is_other_key = key.as_ref().is_some_and(|key| is_other_key(host, key, certificate.clone()));
    let lacks_usage =
        read_chain(host, certificate.clone()).first().is_some_and(|der| lacks_client_usage(der));
    let lacks_name =
        read_chain(host, setup.path("cert-file")).first().is_some_and(|der| lacks_host(der, url.host()));
    let problems = [
        missing.map(|(name, _)| (name, TlsProblem::MissingFile)),
        is_other_key.then_some(("etcd-keyfile", TlsProblem::OtherKey)),
        missing_issuer(host, "etcd-cafile", authority.clone(), setup.path("cert-file")),
        missing_issuer(host, "trusted-ca-file", setup.path("trusted-ca-file"), certificate.clone()),
        (checks_clients && lacks_usage).then_some(("etcd-certfile", TlsProblem::MissingClientUsage)),
        lacks_name.then(|| ("cert-file", TlsProblem::MissingHost(url.host().into()))),
    ];
    problems.into_iter().flatten().next().map(|(name, problem)| ApiServerProblem::File(name, problem))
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
