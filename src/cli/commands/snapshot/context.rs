//! Limits `prune` and `drill` to the snapshots of the context in effect. It needs no running cluster.
//!
//! A snapshot is of the context if it was saved with it. One without a context, as of another tool, counts
//! if a member has an endpoint of the context.
//!
//! An endpoint can be spelled in many ways, or be a load balancer. The drill removes nothing, so it also accepts
//! a file that has a member of the context's cluster. Two clusters can have the same member ids, so `prune` does not.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::ops::Deref;
use std::path::Path;

use color_eyre::Result;
use color_eyre::eyre::bail;

use crate::cli::connect::{first_poll, inputs, is_reachable};
use crate::cli::global_args::GlobalArgs;
use crate::cli::plugin;
use crate::cli::runtime::{DIRECTORY_TIMEOUT, run_async};
use crate::config::{Settings, context_in_effect, load, twins_of};
use crate::etcd::ConnectionOptions;
use crate::model::text::{printable, quoted_path};
use crate::model::units::quantity;
use crate::model::{Endpoint, KeyRecord, MemberId, UntrustedText};
use crate::ops::{SnapshotLister, is_generated_name};
use crate::os::blocking::call_with_timeout;
use crate::poll::PollOptions;
use crate::poll::memory::memory_of_selected_cluster;
use crate::snapshot::{DirectoryListing, SavedSnapshot, Snapshot, is_of_cluster, stored_members};

pub(super) struct Context {
    pub(super) name: String,
    endpoints: Vec<Endpoint>,
    /// The files of these contexts count as its own.
    twins: Vec<String>,
}

impl Context {
    pub(super) fn find(global: &GlobalArgs) -> Result<Option<Self>> {
        if global.plugin.is_active {
            return Ok(plugin::context_name(global).map(|name| Self {
                name,
                endpoints: Vec::new(),
                twins: Vec::new(),
            }));
        }
        Ok(context_in_effect(&inputs(global))?.map(|(name, endpoints)| Self {
            name,
            endpoints,
            twins: Vec::new(),
        }))
    }

    pub(super) fn find_with_twins(global: &GlobalArgs) -> Result<Option<Self>> {
        let Some(mut context) = Self::find(global)? else { return Ok(None) };
        if !global.plugin.is_active {
            context.twins = twins_of(&inputs(global), &context.name)?;
        }
        Ok(Some(context))
    }

    fn has_saved(&self, saved: &SavedSnapshot) -> bool {
        match &saved.metadata {
            Some(metadata) => {
                metadata.cluster_name == self.name || self.twins.contains(&metadata.cluster_name)
            }
            None => is_generated_name(&saved.path, &self.name),
        }
    }

    fn has_endpoint(&self, urls: &MemberUrls) -> bool {
        let mut clients = urls.client.iter().filter_map(|url| Endpoint::parse(url).ok());
        clients.any(|client| self.endpoints.iter().any(|endpoint| endpoint.same_address(&client)))
    }

    /// Leaves only the files of this context. Returns the number of the others that have no context.
    pub(super) fn limit(&self, listing: &mut DirectoryListing) -> usize {
        let (own, others): (Vec<_>, Vec<_>) = listing.snapshots.drain(..).partition(|saved| {
            self.has_saved(saved)
                || (is_without_context(saved) && self.has_endpoint(&MemberUrls::read(saved)))
        });
        listing.snapshots = own;
        listing.partial_files.retain(|file| is_generated_name(file, &self.name));
        if !others.is_empty() {
            let skipped = quantity(others.len() as u64, "snapshot");
            note!("skipped {skipped}: not of context {}", printable(&self.name));
        }
        others.iter().filter(|saved| is_without_context(saved)).count()
    }

    /// `saved` must start with the newest, and must not be empty.
    ///
    /// # Errors
    /// No file is of this context.
    pub(super) fn newest<'a>(&self, global: &GlobalArgs, saved: &[&'a SavedSnapshot]) -> Result<&'a Path> {
        let own = saved.iter().filter(|s| s.metadata.is_some() && self.has_saved(s));
        let peer_urls: BTreeSet<_> = own.flat_map(|s| MemberUrls::read(s).peer).collect();
        let cluster = LazyCell::new(|| ContextCluster::find(global));
        let position =
            saved.iter().position(|s| self.has_saved(s) || self.may_drill(s, &peer_urls, &cluster));
        let name = printable(&self.name);
        let Some(position) = position else {
            bail!(
                "no snapshot of context {name}: skipped {}. Save one. If a skipped file is of this cluster, \
                 name it: etcdtop snapshot drill {}",
                describe_files(saved),
                quoted_path(&saved[0].path)
            );
        };
        if position > 0 {
            note!("skipped {}: newer, but not of context {name}", describe_files(&saved[..position]));
        }
        Ok(&saved[position].path)
    }

    /// `peer_urls` are those in the snapshots of this context.
    fn may_drill(
        &self,
        saved: &SavedSnapshot,
        peer_urls: &BTreeSet<String>,
        cluster: &impl Deref<Target = ContextCluster>,
    ) -> bool {
        if saved.context().is_some() {
            return false;
        }
        let urls = MemberUrls::read(saved);
        // A file that cannot be read may be the newest of this cluster.
        if urls.peer.is_empty() || !urls.peer.is_disjoint(peer_urls) || self.has_endpoint(&urls) {
            return true;
        }
        if cluster.members.is_empty() {
            return self.has_loopback_port(&urls);
        }
        Snapshot::open(&saved.path)
            .is_ok_and(|file| is_of_cluster(&file, &cluster.members, cluster.record.as_ref()))
    }

    /// `localhost` and `127.0.0.1` are the same address.
    fn has_loopback_port(&self, urls: &MemberUrls) -> bool {
        let clients = urls.client.iter().filter_map(|url| Endpoint::parse(url).ok());
        let ports: Vec<_> = clients.filter(Endpoint::is_loopback).filter_map(|url| url.tcp_port()).collect();
        let own = self.endpoints.iter().filter(|endpoint| endpoint.is_loopback());
        own.filter_map(Endpoint::tcp_port).any(|port| ports.contains(&port))
    }
}

/// Names the first file, and counts the others.
fn describe_files(saved: &[&SavedSnapshot]) -> String {
    match saved {
        [] => String::new(),
        [only] => only.path.display().to_string(),
        [first, others @ ..] => format!("{} and {} more", first.path.display(), others.len()),
    }
}

/// The cluster to which the endpoints of the context lead. It has no members if that is unknown.
#[derive(Default)]
struct ContextCluster {
    members: Vec<MemberId>,
    record: Option<KeyRecord>,
}

impl ContextCluster {
    /// Asks the cluster. If that fails, it uses what an earlier run has seen.
    fn find(global: &GlobalArgs) -> Self {
        // The plugin would need a pod for its certificates.
        if global.plugin.is_active {
            return Self::default();
        }
        let Ok(settings) = load(&inputs(global)) else { return Self::default() };
        if let Ok(cluster) = run_async(Self::ask(&settings)) {
            return cluster;
        }
        let memory = call_with_timeout(DIRECTORY_TIMEOUT, move || memory_of_selected_cluster(&settings));
        let Some(Some(memory)) = memory else { return Self::default() };
        Self { members: memory.record.members.iter().map(|(id, _)| *id).collect(), record: None }
    }

    async fn ask(settings: &Settings) -> Result<Self> {
        let options = PollOptions::discover(settings, ConnectionOptions::from_settings(settings)?).await?;
        let (poller, view) = first_poll(settings, options).await?;
        if !is_reachable(&view) {
            bail!("no member responds");
        }
        let members = view.members.iter().filter_map(|m| m.id).collect();
        Ok(Self { members, record: SnapshotLister::new(poller.handle()).record().await })
    }
}

/// Retention removes no file without metadata, so those need no look.
fn is_without_context(saved: &SavedSnapshot) -> bool {
    saved.metadata.is_some() && saved.context().is_none()
}

/// A restore changes the ids of the members, but not their URLs.
#[derive(Default)]
struct MemberUrls {
    peer: BTreeSet<String>,
    client: Vec<String>,
}

impl MemberUrls {
    fn read(saved: &SavedSnapshot) -> Self {
        let mut urls = Self::default();
        if let Some(metadata) = &saved.metadata {
            for member in &metadata.members {
                urls.peer.extend(member.peer_urls.iter().cloned());
                urls.client.extend_from_slice(&member.client_urls);
            }
        } else if let Ok(snapshot) = Snapshot::open(&saved.path) {
            for member in stored_members(&snapshot).unwrap_or_default() {
                urls.peer.extend(member.peer_urls.iter().map(UntrustedText::raw).map(str::to_owned));
                urls.client.extend(member.client_urls.iter().map(UntrustedText::raw).map(str::to_owned));
            }
        }
        urls
    }
}
