//! Finds the installation, whose row says how `snapshot restore` and `recover quorum` work there.

use std::path::Path;

use color_eyre::Result;

use super::steps::RestoreRunArgs;
use super::text::print_refusal;
use crate::advice::installation::{Guide, Procedure, Repairs};
use crate::cli::exit::Exit;
use crate::config::Settings;
use crate::host::data::restore::resolve;
use crate::host::{EtcdSetup, HostFiles, stored_setups};
use crate::model::installation::{Installation, InstallationKind};
use crate::ops::operations::restore::ManualRecovery;
use crate::poll::peer_check::PeerCheckOptions;
use crate::poll::remembered_installation;

/// The ways to a new cluster in which etcdtop changes no file.
pub enum RestoreMethod {
    Guided(Box<Installation>, Guide),
    Manual(Box<ManualRecovery>),
}

impl RestoreMethod {
    /// Returns `None` if etcdtop writes the new data itself.
    pub fn find(settings: &Settings, procedure: Procedure, data_dir: Option<&Path>) -> Option<Self> {
        let (installation, setup) = find_installation(settings, data_dir)?;
        match installation.row().repairs {
            Repairs::Etcdtop => None,
            Repairs::Guided { restore } => Some(Self::Guided(Box::new(installation), restore)),
            Repairs::Manual(manuals) => Some(Self::Manual(Box::new(ManualRecovery {
                installation,
                manual: manuals.of(procedure),
                setup,
                peer_check: PeerCheckOptions::new(settings),
                connection: settings.connection_flags(&settings.endpoints.value),
            }))),
        }
    }
}

/// Also returns its member on this host. A `data_dir` that is not that of the installation belongs to none.
fn find_installation(
    settings: &Settings,
    data_dir: Option<&Path>,
) -> Option<(Installation, Option<EtcdSetup>)> {
    let setup = if settings.pods.is_none() { stored_setups(&HostFiles::this()).next() } else { None };
    let local = setup.as_ref().map(|setup| setup.installation().kind);
    let kind = choose_kind(settings, local)?;
    // Endpoints that the user has chosen can be those of another cluster.
    let setup = if local == Some(kind) && settings.is_for_this_host() { setup } else { None };
    let installation = setup.as_ref().map_or(kind.into(), EtcdSetup::installation);
    let named = data_dir.map(resolve);
    if named.is_none() || named == installation.data_dir.as_deref().map(resolve) {
        return Some((installation, setup));
    }
    if !kind.is_own_data_dir(named.as_deref()?) {
        return None;
    }
    Some((Installation { data_dir: named, ..kind.into() }, None))
}

/// `local` is the kind of the member on this host. If the user has chosen other endpoints, it counts last.
fn choose_kind(settings: &Settings, local: Option<InstallationKind>) -> Option<InstallationKind> {
    if let Some(chosen) = settings.chosen_installation() {
        return Some(chosen);
    }
    if settings.installation_kind() != InstallationKind::Unknown {
        return Some(settings.installation_kind());
    }
    if local.is_some() && settings.is_for_this_host() {
        return local;
    }
    match remembered_installation(settings) {
        Some(remembered) => Some(remembered.kind),
        None => local,
    }
}

pub async fn refuse(settings: &Settings, args: &RestoreRunArgs, recovery: &ManualRecovery) -> Result<Exit> {
    let (report, reason) = Box::pin(recovery.refuse()).await;
    print_refusal(settings, &report, args.explain, &reason)
}
