//! `etcdtop snapshot restore`: chooses the method, and turns the flags into a request.

mod guided;
pub mod method;
pub mod steps;
mod text;

use std::path::PathBuf;

use clap::{Args, ValueHint};
use color_eyre::Result;

use crate::advice::installation::Procedure;
use crate::cli::connect::inputs;
use crate::cli::exit::Exit;
use crate::cli::global_args::GlobalArgs;
use crate::cli::output::{Tone, print_row};
use crate::cli::plugin;
use crate::cli::runtime::run_async;
use crate::config::{Settings, load, load_for_pods};
use crate::host::binaries::cache_directory;
use crate::host::data::restore::resolve;
use crate::host::static_pods::StaticPods;
use crate::ops::operations::restore::{
    GuidedRequest, MemberRestore, PastedFlags, RecoveryFlags, RestoreId, RestoreRequest,
};
use crate::os::require_linux;
use crate::poll::peer_check::PeerCheckOptions;
use method::RestoreMethod;
use steps::{RestoreRunArgs, avoid_other_cluster, check_and_restore};

#[derive(Args, Clone, Debug)]
pub struct MemberRestoreArgs {
    /// The snapshot file to restore
    #[arg(value_hint = ValueHint::FilePath)]
    file: PathBuf,
    /// The member of this host [default: from etcd's static pod, or the only member]
    #[arg(long, value_name = "NAME", value_hint = ValueHint::Other)]
    name: Option<String>,
    /// etcd's data directory on this host [default: the directory that etcd's static pod mounts]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    data_dir: Option<PathBuf>,
    /// All members of the new cluster as `NAME=PEER_URL`, comma-separated [default: from the metadata file]
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_hint = ValueHint::Other)]
    initial_cluster: Vec<String>,
    /// Gives all members the same token and revision; the restore of the first member prints it
    #[arg(long, value_name = "ID", value_parser = RestoreId::parse, value_hint = ValueHint::Other)]
    restore_id: Option<RestoreId>,
    /// Stop and start the control plane of kubeadm on this host, by moving its manifests
    #[arg(long)]
    static_pods: bool,
    /// The file is a copy of a member's db file, which has no checksum
    #[arg(long)]
    raw: bool,
    /// A flag of etcdutl: the same as --raw
    #[arg(long, hide = true, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    skip_hash_check: Option<bool>,
    /// A flag of etcdutl: it must agree with the plan
    #[arg(long, hide = true, value_delimiter = ',')]
    initial_advertise_peer_urls: Vec<String>,
    /// A flag of etcdutl: the plan says why it is not used
    #[arg(long, hide = true)]
    initial_cluster_token: Option<String>,
    /// A flag of etcdutl: a restore that raises the revision always does this
    #[arg(long, hide = true, requires = "bump_revision")]
    mark_compacted: bool,
    #[command(flatten)]
    run: RestoreRunArgs,
}

impl MemberRestoreArgs {
    pub fn has_local_target(&self) -> bool {
        self.data_dir.is_some() || self.static_pods
    }

    /// Returns a given flag that only works if etcdtop writes the new data itself.
    fn unguided_flag(&self) -> Option<&'static str> {
        let flags = [
            ("--initial-cluster", !self.initial_cluster.is_empty()),
            ("--initial-advertise-peer-urls", !self.initial_advertise_peer_urls.is_empty()),
            ("--initial-cluster-token", self.initial_cluster_token.is_some()),
            ("--bump-revision", self.run.bump_revision > Some(0)),
            ("--raw", self.raw),
            ("--skip-hash-check", self.skip_hash_check == Some(true)),
            ("--name", self.name.is_some()),
            ("--restore-id", self.restore_id.is_some()),
            ("--static-pods", self.static_pods),
            ("--wal-dir", self.run.wal_dir.is_some()),
        ];
        flags.into_iter().find_map(|(flag, is_given)| is_given.then_some(flag))
    }
}

pub(super) fn run(global: &GlobalArgs, settings: &Settings, args: &MemberRestoreArgs) -> Result<Exit> {
    if args.mark_compacted && args.run.keeps_revision() {
        return Err(usage_error!(
            "--mark-compacted needs a higher revision: remove it, or --bump-revision 0"
        ));
    }
    // The restore needs no cluster, so it must also work if these settings are wrong.
    let mut all = load(&inputs(global)).ok();
    if global.plugin.is_active {
        plugin::find_pods(global, all.insert(load_for_pods(&inputs(global))?))?;
    }
    match RestoreMethod::find(all.as_ref().unwrap_or(settings), Procedure::Restore, args.data_dir.as_deref())
    {
        Some(RestoreMethod::Manual(recovery)) => {
            return run_async(method::refuse(settings, &args.run, &recovery));
        }
        Some(RestoreMethod::Guided(installation, guide)) => {
            let request = GuidedRequest {
                installation: *installation,
                guide,
                file: resolve(&args.file),
                keeps_revision: args.run.keeps_revision(),
            };
            if let Some(flag) = args.unguided_flag() {
                let name = request.installation.row().name;
                return Err(usage_error!(
                    "{flag} does not work with {name}: remove the flag. If etcd is installed in another \
                     way, use --installation"
                ));
            }
            if let Some(all) = all.as_mut().filter(|all| all.pods.is_some()) {
                plugin::add_certificates(global, all)?;
            }
            return run_async(guided::run(all.as_ref().unwrap_or(settings), &args.run, request));
        }
        None => {}
    }
    require_linux("snapshot restore", "copy the snapshot to the Linux host of the member, and run it there")?;
    let pods = StaticPods::new(&args.run.manifest_dir)?;
    // First, so that the user also reads it if the snapshot is gone or a flag is wrong.
    if pods.has_stopped_pods() {
        let text = format!(
            "a restore has stopped static pods, and starts them when it finishes. Their manifests are in {}",
            pods.stopped.display()
        );
        print_row(Tone::Note, "note", text);
    }
    let mut restore = MemberRestore::new(RestoreRequest {
        file: args.file.clone(),
        is_raw: args.raw || args.skip_hash_check == Some(true),
        pasted: PastedFlags {
            peer_urls: args.initial_advertise_peer_urls.clone(),
            has_token: args.initial_cluster_token.is_some(),
            bump: args.run.bump_revision.unwrap_or(0),
        },
        name: args.name.clone(),
        data_dir: args.data_dir.clone(),
        wal_dir: args.run.wal_dir.clone(),
        members: args.initial_cluster.iter().map(|text| parse_member(text)).collect::<Result<_>>()?,
        restore_id: args.restore_id.clone(),
        pods,
        moves_pods: args.static_pods,
        etcdutl: args.run.etcdutl.clone(),
        cache: cache_directory(),
        survivor: None,
        recovery: RecoveryFlags::default(),
        keeps_revision: args.run.keeps_revision(),
        installation: all.as_ref().unwrap_or(settings).chosen_installation(),
        connection: all.as_ref().map_or_default(|all| all.connection_flags(&all.endpoints.value)),
        peer_check: PeerCheckOptions::new(all.as_ref().unwrap_or(settings)),
    })?;
    if let Some(all) = &all {
        avoid_other_cluster(all, &mut restore);
    }
    run_async(check_and_restore(settings, &args.run, restore))
}

fn parse_member(text: &str) -> Result<(String, String)> {
    let (name, url) = text
        .split_once('=')
        .ok_or_else(|| usage_error!("--initial-cluster {text:?}: the format is NAME=PEER_URL"))?;
    Ok((name.to_owned(), url.to_owned()))
}
