//! Stores the member list of this host's cluster for the next run.
//! A control-plane host only knows its own member. If that is down, etcdtop can still reach the others.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::config::{Origin, Settings, state_directory};
use crate::host::{HostFiles, other_member_urls};
use crate::model::{ClusterEvidence, Endpoint, ListedMember, MemberView};
use crate::os::{files, stored};

/// The path is relative to the state directory of etcdtop.
const FILE: &str = "members.json";

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KnownMembers {
    /// CA certificates. If the cluster was created again on this host, it has another CA, and its credentials
    /// must not be sent to the old members.
    pub(crate) authority: String,
    pub(crate) members: Vec<ListedMember>,
}

/// Returns the stored members. The result is empty if the user selected the cluster.
pub(super) fn recall(settings: &Settings) -> Vec<ListedMember> {
    let Some((authority, file)) = authority(settings).zip(file()) else { return Vec::new() };
    let known = stored::read::<KnownMembers>(&file).unwrap_or_default();
    known.filter(|known| known.authority == authority).map_or_default(|known| known.members)
}

/// Returns the other members that the configuration of this host names, for its first run.
pub(super) fn configured(settings: &Settings) -> Vec<Endpoint> {
    if authority(settings).is_none() {
        return Vec::new();
    }
    other_member_urls(&HostFiles::this()).iter().filter_map(|url| Endpoint::parse(url).ok()).collect()
}

/// Writes down the members of a view for the next run.
pub fn remember(settings: &Settings, evidence: &ClusterEvidence) {
    let members: Vec<_> = evidence.members.iter().filter_map(MemberView::list_entry).collect();
    // Without a response, the view only has the stored members.
    // After a change, the stored members are the way back to the real cluster.
    if members.is_empty() || evidence.responding().next().is_none() || evidence.alarming_change().is_some() {
        return;
    }
    // While the member of this host is down, the address of a peer can lead to a cluster without it.
    if evidence.members.iter().any(|m| !m.listed && m.is_down() && has_own_endpoint(settings, m)) {
        return;
    }
    let Some((authority, file)) = authority(settings).zip(file()) else { return };
    let known = KnownMembers { authority, members };
    if stored::read(&file).is_ok_and(|old| old.as_ref() != Some(&known)) {
        stored::write_or_log(&file, &known);
    }
}

fn has_own_endpoint(settings: &Settings, m: &MemberView) -> bool {
    m.endpoint.as_ref().is_some_and(|endpoint| settings.endpoints.value.contains(endpoint))
}

/// Returns the CA certificates, if the endpoint was found on this host.
fn authority(settings: &Settings) -> Option<String> {
    let is_found = matches!(settings.endpoints.origin, Origin::Host { .. });
    if !is_found || settings.insecure_skip_tls_verify.value {
        return None;
    }
    files::read_to_string(&settings.cacert.as_ref()?.value).ok()
}

fn file() -> Option<PathBuf> {
    Some(state_directory()?.join(FILE))
}
