//! `etcdtop lab --follow`: shows the recording of a lab that runs in another terminal.

use color_eyre::Result;

use crate::cli::connect::settings_without_cluster;
use crate::cli::exit::Exit;
use crate::cli::global_args::GlobalArgs;
use crate::cli::replay;
use crate::dashboard::ReplayOptions;
use crate::dashboard::tasks::lab_follower::{LAB_RECORDING, LabFollower};
use crate::model::text::shell_quoted;
use crate::recording::Recording;
use crate::sandbox;

pub(super) fn run(global: &GlobalArgs) -> Result<Exit> {
    let settings = settings_without_cluster(global)?;
    let notice = "waiting for `etcdtop lab` to open its dashboard";
    replay::show(&settings, replay::wait_for_recording(notice, open_lab)?)
}

/// Returns `None` until a lab has recorded its first poll.
fn open_lab() -> Result<Option<ReplayOptions>> {
    let mut labs = sandbox::running();
    labs.retain(|(_, directory)| directory.join(LAB_RECORDING).exists());
    match labs.as_slice() {
        [] => Ok(None),
        [(_, directory)] => {
            let file = directory.join(LAB_RECORDING);
            let lab = LabFollower::new(directory);
            let opened = Recording::open_if_started(&file);
            // The lab has just ended, or restarts in another directory.
            if lab.is_none() || !file.exists() {
                return Ok(None);
            }
            Ok(opened?.map(|recording| ReplayOptions { follow: true, lab, ..ReplayOptions::new(recording) }))
        }
        several => {
            let named = several.iter().map(|(pid, directory)| {
                let file = shell_quoted(&directory.join(LAB_RECORDING).display().to_string());
                format!("etcdtop replay {file} --follow (process {pid})")
            });
            let named = named.collect::<Vec<_>>().join(", ");
            Err(usage_error!("there are {} labs; choose one: {named}", several.len()))
        }
    }
}
