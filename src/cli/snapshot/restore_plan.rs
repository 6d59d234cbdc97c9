//! `etcdtop snapshot restore-plan`.

use std::path::{Path, PathBuf};

use clap::{Args, ValueHint};
use color_eyre::Result;
use color_eyre::eyre::eyre;
use jiff::Timestamp;

use crate::cli::exit::Exit;
use crate::cli::output::print_result;
use crate::config::OutputFormat;
use crate::ops::restore::WalSetting;
use crate::snapshot::{
    Platform, RestoreOptions, RestoredState, Snapshot, SnapshotMetadata, VerifyDepth,
    check_trailer_and_metadata, compact_revision, inspect, needed_release, restore_plan, verify_file,
};

#[derive(Args, Clone, Debug)]
pub struct RestorePlanArgs {
    /// The snapshot file to restore
    #[arg(value_hint = ValueHint::FilePath)]
    file: PathBuf,
    /// Members as `NAME=PEER_URL`, comma-separated [default: from the metadata file]
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    initial_cluster: Vec<String>,
    /// etcd's data directory on each host: its --data-dir, or the hostPath of its static pod
    #[arg(long, value_name = "DIR", default_value = "/var/lib/etcd")]
    data_dir: String,
    /// etcd's --wal-dir on each host [default: from the settings of etcd on this host]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    wal_dir: Option<String>,
    /// A new cluster token, so that no old member can join [default: generated]
    #[arg(long, value_name = "TOKEN")]
    initial_cluster_token: Option<String>,
}

pub(super) fn run(args: &RestorePlanArgs, format: OutputFormat) -> Result<Exit> {
    let file = args.file.display();
    let snapshot = Snapshot::open(&args.file)?;
    // A plan with the revision and members of another file would be dangerous.
    if let Some(damage) = check_trailer_and_metadata(&snapshot, true).first() {
        return Err(eyre!("{file}: {damage}"));
    }
    let verified = verify_file(&snapshot, VerifyDepth::Full);
    if let Some(damage) = verified.as_ref().ok().and_then(|report| report.damages.first()) {
        stderr_line!("etcdtop: warning: {file}: {damage}. Restore another snapshot if you have one");
    }
    let contents = inspect(&snapshot).map_err(|damage| eyre!("{file}: {damage}"))?;
    let now = Timestamp::now();
    let suffix = now.strftime("%Y%m%dT%H%M%SZ").to_string();
    let token = args.initial_cluster_token.clone().unwrap_or_else(|| format!("restored-{suffix}"));
    let data_dir = Path::new(&args.data_dir);
    let stored_wal = || Some(WalSetting::find(data_dir).directory()?.display().to_string());
    let wal_dir =
        args.wal_dir.clone().or_else(stored_wal).filter(|wal| data_dir.join("member/wal") != Path::new(wal));
    let options = RestoreOptions {
        data_dir: args.data_dir.trim_end_matches('/'),
        wal_dir: wal_dir.as_deref().map(|wal| wal.trim_end_matches('/')),
        token: &token,
        directory_suffix: &suffix,
        members: parse_members(&args.initial_cluster)?,
        raw: snapshot.trailer().is_none(),
        platform: Platform::from_contents(&contents),
        revision: contents.revision,
        bump_revision: now.as_millisecond(),
        compact_revision: compact_revision(&snapshot),
        release: needed_release(&snapshot),
        state: RestoredState::read(&snapshot),
    };
    let metadata = SnapshotMetadata::read_valid(&args.file);
    let (path, unpack) = super::verify::file_for_etcdutl(&snapshot)?;
    let mut plan =
        restore_plan(&path, metadata.as_ref(), &options).map_err(|reason| usage_error!("{reason}"))?;
    plan.steps.splice(0..0, unpack);
    print_result(format, &plan.to_string(), &plan)?;
    Ok(Exit::Done)
}

pub(super) fn parse_members(initial_cluster: &[String]) -> Result<Vec<(String, String)>> {
    let members = initial_cluster.iter().map(|m| {
        let (name, url) = m
            .split_once('=')
            .ok_or_else(|| usage_error!("--initial-cluster {m:?}: the format is NAME=PEER_URL"))?;
        Ok((name.to_owned(), url.to_owned()))
    });
    members.collect()
}
