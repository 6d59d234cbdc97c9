//! Fits the advice for an etcd that does not start to the files of its host.
//!
//! A logged error has general advice. The host can make it exact:
//! - For a permission error, it names the file that the user of etcd may not use.
//! - For a missing file, it shows that the host has the file, and that the container does not mount it.
//! - For a full disk, it shows that inodes are lacking, or what takes the space.

use std::net::SocketAddr;
use std::path::Path;

use itertools::Itertools;

use crate::advice::change::{Change, harmless};
use crate::advice::next_step::{Means, NextStep};
use crate::model::endpoint::Address;
use crate::model::host::full_disk::FullDisk;
use crate::model::host::local_etcd::{DeniedFile, LocalEtcd};
use crate::model::host::settings::place::SettingPlace;
use crate::model::log::{Cause, LogError};
use crate::model::text::quoted_path;
use crate::model::{ClusterView, Endpoint, Sentence, UntrustedText, sentence};

pub(crate) fn diagnose_again() -> NextStep {
    harmless!("diagnose again").by_etcdtop("diagnose")
}

/// Returns whether `file` explains a logged error.
pub(crate) fn is_about_denied_file(error: &LogError, file: &DeniedFile) -> bool {
    match error.known {
        Some(Cause::NoPermission | Cause::FileError) => true,
        // etcd 3.4 leaves the error of the system out of some messages, so the path has to match.
        None | Some(Cause::SuspectData) => error.quote.raw().contains(&*file.path.to_string_lossy()),
        Some(_) => false,
    }
}

/// Returns the cause and the next step.
/// The image can have a file too, so only the log proves that one is missing.
pub(crate) fn describe_unmounted_file(etcd: &LocalEtcd, error: &LogError) -> Option<(String, NextStep)> {
    let files = &etcd.obstacles.unmounted_files;
    let file =
        files.iter().find(|f| error.quote.raw().contains(&format!(" {}: no such file", f.path.display())))?;
    let problem = match &file.mount {
        Some((source, destination)) => format!("has {} at {}", quoted_path(source), quoted_path(destination)),
        None => "does not mount it".into(),
    };
    let text = format!("{} is on the host, but its container {problem}", quoted_path(&file.path));
    Some((text, etcd.installation.mount_advice(files).measured()))
}

/// Returns a step if only this member was polled. The others may have a quorum, which a stop would end.
pub(crate) fn ask_other_hosts(view: &ClusterView, etcd: &LocalEtcd) -> Option<NextStep> {
    let [only] = view.members.as_slice() else { return None };
    if only.listed {
        return None;
    }
    let own = only.endpoint.as_ref()?;
    let peers = etcd.peering.initial_urls.iter().filter(|url| !etcd.peer_urls.contains(url));
    let others = peers.filter_map(|url| guess_client_url(url, own)).unique_by(ToString::to_string).join(",");
    if others.is_empty() {
        return None;
    }
    let ask = harmless!("keep the other members running, and ask them too");
    Some(ask.by(Means::DiagnoseAt(format!("{own},{others}"))))
}

/// Returns the host of `peer_url`, with the scheme and the port of `own`. `None` for a loopback address.
fn guess_client_url(peer_url: &UntrustedText, own: &Endpoint) -> Option<Endpoint> {
    let Address::Tcp { port, .. } = own.address() else { return None };
    let scheme = if own.raw().starts_with("https://") { "https://" } else { "" };
    let (_, address) = peer_url.raw().split_once("://")?;
    let (host, _) = address.rsplit_once(':')?;
    Endpoint::parse(&format!("{scheme}{host}:{port}")).ok().filter(|url| !url.is_loopback())
}

/// Returns the repair for an error whose condition holds now.
pub(crate) fn advise_on_measured_error(etcd: &LocalEtcd, cause: Cause) -> NextStep {
    let installation = &etcd.installation;
    let general = cause.repair(installation).map_or_default(Change::measured);
    match cause {
        Cause::DiskFull => etcd.storage.full_disks.first().map_or(general, FullDisk::advice),
        // The kernel makes a file system read-only after an error.
        Cause::DiskFails => general.after(harmless!("look for disk errors").by_shell("dmesg")),
        _ => general,
    }
}

/// Returns the look that decides, and the repair with its condition.
/// Returns `None` if the repair depends on the other members.
pub(crate) fn advise_on_untested_error(etcd: &LocalEtcd, error: &LogError) -> Option<NextStep> {
    let general = error.advice(&etcd.installation)?;
    Some(match error.known? {
        Cause::QuotaFull => etcd.installation.no_space_exit_advice().map_or(general, Change::measured),
        Cause::NoPermission if etcd.obstacles.has_selinux => general
            .then(harmless!("look for a denial by SELinux").by_shell("ausearch -m avc -c etcd"))
            .then(Change::new("correct the label of that file").only_if("if there is one")),
        _ => general,
    })
}

/// Returns the files with the flags, for an error that names no flag.
pub(crate) fn describe_setting_files(etcd: &LocalEtcd) -> Option<Sentence> {
    let files = etcd.settings.files.places.iter().filter_map(|place| place.file.as_ref()).unique().join(", ");
    if files.is_empty() {
        return None;
    }
    Some(sentence!("its settings are in {files}"))
}

/// Returns the settings whose name, path or address is in an error.
pub(crate) fn settings_in_error(etcd: &LocalEtcd, error: &LogError) -> Vec<String> {
    let places = etcd.settings.files.places.iter();
    let named = places.filter(|place| error.words().any(|word| refers_to(word, place)));
    named.map(|place| place.name.clone()).collect()
}

/// Returns whether `word` is the flag, a path, the listen address or the variable of a setting.
fn refers_to(word: &str, place: &SettingPlace) -> bool {
    if word.starts_with('-') {
        return word.trim_start_matches('-') == place.name;
    }
    let value = place.value.as_ref().map_or("", UntrustedText::raw);
    if value.starts_with('/') && Path::new(word).starts_with(value) {
        return true;
    }
    if word.parse::<SocketAddr>().is_ok() {
        return place.name.starts_with("listen-") && value.split(',').any(|url| url.ends_with(word));
    }
    word.starts_with("ETCD_") && word == place.spelling.raw()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::ConnectionFlags;
    use crate::model::installation::InstallationKind;
    use crate::testing::healthy;

    fn advise(etcd: &LocalEtcd, cause: Cause) -> String {
        let error = LogError { known: Some(cause), quote: "".into() };
        advise_on_untested_error(etcd, &error).unwrap().to_string()
    }

    #[test]
    fn only_a_host_with_selinux_gets_a_step_about_it() {
        let mut etcd = LocalEtcd::default();
        assert!(!advise(&etcd, Cause::NoPermission).contains("ausearch"));
        etcd.obstacles.has_selinux = true;
        assert!(advise(&etcd, Cause::NoPermission).contains("ausearch"));
    }

    #[test]
    fn only_a_built_in_etcd_needs_a_larger_quota_after_an_exit_with_nospace() {
        for (kind, is_built_in) in [(InstallationKind::K3s, true), (InstallationKind::Rke2, false)] {
            let etcd = LocalEtcd { installation: kind.into(), ..LocalEtcd::default() };
            let next = advise(&etcd, Cause::QuotaFull);
            assert_eq!(next.contains("quota-backend-bytes=BYTES to etcd-arg"), is_built_in, "{next}");
        }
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
