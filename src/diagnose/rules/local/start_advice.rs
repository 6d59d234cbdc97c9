//! Fits the advice for an etcd that does not start to the files of its host.

use std::net::SocketAddr;
use std::path::Path;

use itertools::Itertools;

use crate::advice::next_step::{FixedStep, Means, NextStep};
use crate::model::endpoint::Address;
use crate::model::host::WAL_SEGMENT;
use crate::model::host::local_etcd::{DeniedFile, LocalEtcd};
use crate::model::log::{Cause, LogError};
use crate::model::text::quoted_path;
use crate::model::{ClusterView, Endpoint, Sentence, UntrustedText, sentence};

const FREE_INODES: &str =
    "delete small files on that disk, but none in the data directory: it has no free inode";
pub const DIAGNOSE_AGAIN: &[FixedStep] = &[FixedStep::etcdtop("diagnose again", "diagnose")];

/// Returns the cause and the next step. etcd 3.4 leaves the error of the system out of some messages.
/// Without an error, the next start will have it.
pub fn describe_denied_file(etcd: &LocalEtcd, error: Option<&LogError>) -> Option<(String, NextStep)> {
    let file = etcd.obstacles.denied_file.as_ref()?;
    let DeniedFile { user, path, owner, mode, .. } = file;
    let is_cause = error.is_none_or(|error| match error.known {
        Some(Cause::NoPermission | Cause::FileError) => true,
        None | Some(Cause::SuspectData) => error.quote.raw().contains(path.raw().trim_matches('\'')),
        Some(_) => false,
    });
    let text = format!("its user {user} has no permission for {path} (owner {owner}, mode {mode:o})");
    is_cause.then(|| (text, file.advice().then(etcd.installation.start_advice())))
}

/// The image can have a file too, so only the log proves that one is missing.
pub fn describe_unmounted_file(etcd: &LocalEtcd, error: &LogError) -> Option<(String, NextStep)> {
    let files = &etcd.obstacles.unmounted_files;
    let file =
        files.iter().find(|f| error.quote.raw().contains(&format!(" {}: no such file", f.path.display())))?;
    let problem = file.mount.as_ref().map_or_else(
        || "does not mount it".into(),
        |(source, destination)| format!("has {} at {}", quoted_path(source), quoted_path(destination)),
    );
    let text = format!("{} is on the host, but its container {problem}", quoted_path(&file.path));
    Some((text, etcd.installation.mount_advice(files)))
}

/// Returns a step if only this member was polled. The others may have a quorum, which a stop would end.
pub fn ask_other_hosts(view: &ClusterView, etcd: &LocalEtcd) -> Option<NextStep> {
    let [only] = view.members.as_slice() else { return None };
    if only.listed {
        return None;
    }
    let own = only.endpoint.as_ref()?;
    let Address::Tcp { port, .. } = own.address() else { return None };
    let scheme = if own.raw().starts_with("https://") { "https://" } else { "" };
    let peers = etcd.peering.initial_urls.iter().filter(|url| !etcd.peer_urls.contains(url));
    let others = peers.filter_map(|url| {
        let (host, _) = url.raw().split_once("://")?.1.rsplit_once(':')?;
        Endpoint::parse(&format!("{scheme}{host}:{port}")).ok().filter(|url| !url.is_loopback())
    });
    let others = others.unique_by(ToString::to_string).join(",");
    if others.is_empty() {
        return None;
    }
    Some(NextStep::new(
        "keep the other members running, and ask them too",
        Means::DiagnoseAt(format!("{own},{others}")),
    ))
}

/// Adapts the general advice for a logged error.
/// The error can be of an earlier run, and the user may have repaired its cause since.
pub fn fit_to_host(advice: NextStep, etcd: &LocalEtcd, cause: Cause) -> NextStep {
    let (advice, may_be_repaired) = match cause {
        Cause::DiskFull if etcd.storage.lacks_inodes => (FREE_INODES.into(), false),
        Cause::DiskFull => (
            etcd.advise_on_restore_directory().unwrap_or(advice),
            etcd.storage.disk_free >= Some(WAL_SEGMENT),
        ),
        // The program that has the port or the lock now may be the new etcd.
        Cause::PortInUse | Cause::DataInUse => (advice, etcd.obstacles.blocker.is_none()),
        Cause::QuotaFull => (etcd.installation.no_space_exit_advice().unwrap_or(advice), false),
        _ => (advice, false),
    };
    if may_be_repaired && etcd.has_process() {
        return advice
            .after("continue only if the error stays")
            .after("a new etcd is starting: run diagnose again in 10 s");
    }
    advice
}

/// Returns the files with the flags, for an error that names no flag.
pub fn describe_setting_files(etcd: &LocalEtcd) -> Option<Sentence> {
    let files = etcd.settings.files.places.iter().filter_map(|place| place.file.as_ref()).unique().join(", ");
    (!files.is_empty()).then(|| sentence!("its settings are in {files}"))
}

/// Returns the settings whose name, path or address is in an error.
pub fn settings_in_error(etcd: &LocalEtcd, error: &LogError) -> Vec<String> {
    let named = etcd.settings.files.places.iter().filter(|place| {
        let value = place.value.as_ref().map_or("", UntrustedText::raw);
        error.words().any(|word| match word.strip_prefix('-') {
            Some(flag) => flag.trim_start_matches('-') == place.name,
            None if value.starts_with('/') && Path::new(word).starts_with(value) => true,
            None if word.parse::<SocketAddr>().is_ok() => {
                place.name.starts_with("listen-") && value.split(',').any(|url| url.ends_with(word))
            }
            None => word.starts_with("ETCD_") && word == place.spelling.raw(),
        })
    });
    named.map(|place| place.name.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::ConnectionFlags;
    use crate::model::host::local_etcd::RunState;
    use crate::model::installation::InstallationKind;
    use crate::testing::healthy;

    #[test]
    fn new_process_gets_time_if_the_cause_of_the_last_exit_may_be_gone() {
        for (cause, has_process, disk_free, waits) in [
            (Cause::PortInUse, true, None, true),
            (Cause::DataInUse, true, None, true),
            (Cause::PortInUse, false, None, false),
            (Cause::DiskFull, true, Some(WAL_SEGMENT), true),
            (Cause::DiskFull, true, None, false),
            (Cause::UnknownFlag, true, None, false),
        ] {
            let mut etcd = LocalEtcd::default();
            etcd.storage.disk_free = disk_free;
            if has_process {
                etcd.state = RunState::Running { pid: None, has_deleted_db: false };
            }
            let advice = fit_to_host("repair it".into(), &etcd, cause);
            assert_eq!(advice.steps()[0].text != "repair it", waits, "{cause:?}: {advice}");
        }
    }

    #[test]
    fn only_a_built_in_etcd_runs_alone_after_an_exit_with_nospace() {
        let advise = |kind: InstallationKind| {
            let etcd = LocalEtcd { installation: kind.into(), ..LocalEtcd::default() };
            fit_to_host("repair it".into(), &etcd, Cause::QuotaFull).to_string()
        };
        assert!(
            advise(InstallationKind::K3s)
                .contains("--config-file /var/lib/rancher/k3s/server/db/etcd/config")
        );
        assert_eq!(advise(InstallationKind::Rke2), "repair it");
    }

    #[test]
    fn other_hosts_are_asked_only_if_they_were_not_polled() {
        let mut etcd = LocalEtcd::default();
        etcd.peering.initial_urls = vec!["http://b:2380".into()];
        let mut view = healthy(2);
        view.members[0].listed = false;
        view.members[0].endpoint = Endpoint::parse("a:4001").ok();
        assert_eq!(ask_other_hosts(&view, &etcd), None);
        view.members.pop();
        let command = ask_other_hosts(&view, &etcd).unwrap().command(&ConnectionFlags::default()).unwrap();
        assert!(command.contains("a:4001,b:4001"), "{command}");
    }
}
