//! `etcdtop recover quorum`.

use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueHint};
use color_eyre::Result;
use strum::VariantNames;

use crate::advice::installation::Procedure;
use crate::cli::commands::snapshot::restore::method::{self, RestoreMethod};
use crate::cli::commands::snapshot::restore::steps::{
    RestoreRunArgs, avoid_other_cluster, check_and_restore,
};
use crate::cli::connect::print_warnings;
use crate::cli::exit::Exit;
use crate::cli::runtime::run_async;
use crate::config::{HostFiles, Settings};
use crate::host::binaries::cache_directory;
use crate::host::data::directory::DataDir;
use crate::host::static_pods::{ETCD, StaticPods};
use crate::host::{container_data, stored_setups};
use crate::ops::operations::restore::{
    DeleteChoice, MemberRestore, PastedFlags, RecoveryFlags, RestoreError, RestoreRequest, Survivor,
};
use crate::ops::plan::conditions::Refusal;
use crate::ops::plan::planner::PlanError;
use crate::os::require_linux;
use crate::poll::peer_check::PeerCheckOptions;

#[derive(Args, Debug)]
pub struct QuorumArgs {
    /// etcd's data directory on this host [default: from the settings of etcd]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    data_dir: Option<PathBuf>,
    /// The member of this host [default: from its WAL, or from the settings of etcd]
    #[arg(long, value_name = "NAME", value_hint = ValueHint::Other)]
    name: Option<String>,
    /// If the WAL cannot be replayed, use the db alone, and lose the writes that only the WAL has
    #[arg(long)]
    accept_wal_loss: bool,
    /// Recover without the keys of the v2 API
    #[arg(long)]
    skip_v2_keys: bool,
    /// What to do if the WAL ends with a delete of a range that may not be committed [default: ask]
    #[arg(
        long,
        value_name = "CHOICE",
        value_parser = PossibleValuesParser::new(DeleteChoice::VARIANTS).try_map(|word| word.parse::<DeleteChoice>())
    )]
    uncommitted_deletes: Option<DeleteChoice>,
    #[command(flatten)]
    run: RestoreRunArgs,
}

pub(super) fn run(settings: &Settings, args: &QuorumArgs) -> Result<Exit> {
    print_warnings(settings);
    match RestoreMethod::find(settings, Procedure::RecoverQuorum, args.data_dir.as_deref()) {
        Some(RestoreMethod::Manual(recovery)) => {
            return run_async(method::refuse(settings, &args.run, &recovery));
        }
        Some(RestoreMethod::Guided(installation, _)) => {
            let step = installation.new_cluster_step("if the quorum is lost for good", "");
            let next = step.with_flags(&settings.connection_flags(&settings.endpoints.value));
            let refusal = Refusal::new("etcdtop cannot reach the volumes of pods", next);
            return Err(PlanError::Impossible(refusal).into());
        }
        None => {}
    }
    require_linux("recover quorum", "run it on the Linux host of the surviving member")?;
    let host = HostFiles::this();
    let pods = StaticPods::new(&args.run.manifest_dir)?;
    // The manifest may be among those that an interrupted run has stopped.
    let pod = pods.read(ETCD).ok().flatten();
    let of_pod = pod.as_ref().and_then(|pod| pod.data_directory(&pod.etcd_settings(&host).ok()?));
    let setup = stored_setups(&host).next();
    let path = args.data_dir.clone().or(of_pod).or_else(|| setup.as_ref()?.path("data-dir"));
    let path = path.ok_or_else(|| match container_data(&host) {
        containers if containers.is_empty() => RestoreError::UnknownDataDirectory,
        containers => RestoreError::UnnamedContainer(containers),
    })?;
    let data = DataDir { path: std::path::absolute(path)? };
    let name = args.name.as_deref().or_else(|| setup.as_ref()?.settings.get("name"));
    let own_setup = setup.as_ref().filter(|setup| setup.path("data-dir").as_ref() == Some(&data.path));
    let wal = args.run.wal_dir.clone().or_else(|| own_setup?.path("wal-dir")).unwrap_or_else(|| data.wal());
    let survivor = Survivor::read(&data, &wal, own_setup, name).map_err(PlanError::from)?;
    let name = survivor.member.name.raw().to_owned();
    let mut restore = MemberRestore::new(RestoreRequest {
        file: survivor.file.clone(),
        is_raw: true,
        pasted: PastedFlags { bump: args.run.bump_revision.unwrap_or(0), ..PastedFlags::default() },
        members: survivor.member.peer_urls.iter().map(|url| (name.clone(), url.raw().to_owned())).collect(),
        name: Some(name),
        data_dir: Some(data.path),
        wal_dir: args.run.wal_dir.clone(),
        restore_id: None,
        pods,
        moves_pods: pod.is_some(),
        etcdutl: args.run.etcdutl.clone(),
        cache: cache_directory(),
        survivor: Some(survivor),
        recovery: RecoveryFlags {
            accepts_wal_loss: args.accept_wal_loss,
            skips_v2_keys: args.skip_v2_keys,
            uncommitted_deletes: args.uncommitted_deletes,
        },
        keeps_revision: args.run.keeps_revision(),
        installation: settings.chosen_installation(),
        connection: settings.connection_flags(&settings.endpoints.value),
        peer_check: PeerCheckOptions::new(settings),
    })?;
    avoid_other_cluster(settings, &mut restore);
    run_async(check_and_restore(settings, &args.run, restore))
}
