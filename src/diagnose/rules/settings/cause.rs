//! Finds the setting that keeps the member of this host from being healthy.

use super::configured::is_served;
use super::{identity, tls};
use crate::diagnose::rules::quorum::start_advice::DIAGNOSE_AGAIN;
use crate::model::ClusterView;
use crate::model::local_etcd::LocalEtcd;
use crate::model::next_step::NextStep;

/// Returns the words after the name of the member, and the next step, if the settings show why it is not healthy.
pub fn describe_settings_cause(view: &ClusterView, etcd: &LocalEtcd) -> Option<(String, NextStep)> {
    let pending = &etcd.settings.pending;
    let listeners = etcd.settings.settings.urls("listen-client-urls");
    let serves_stored_url = etcd.client_url.as_ref().is_some_and(|url| is_served(url, &listeners));
    // etcdtop has connected to the stored URL. With another directory, a restart could start an empty cluster.
    if pending.contains(&"listen-client-urls") && !serves_stored_url {
        let mut next = NextStep::parse(DIAGNOSE_AGAIN).after("restart it");
        if pending.iter().any(|name| name.ends_with("-dir")) {
            next = next.after("check that its new directory has the data that you want");
        }
        let is_reached = view.row_of(etcd)?.state.is_responding();
        return (!is_reached).then(|| ("still runs with its former settings, at another URL".into(), next));
    }
    identity::describe_new_address(view, etcd).or_else(|| tls::describe_peer_problem(view, etcd))
}
