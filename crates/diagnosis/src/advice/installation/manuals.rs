//! The repairs that etcdtop leaves to a distribution, and where their steps are.
//! Steps that we copy from a manual get old, and no test runs them.

use std::fmt;

use crate::advice::change::harmless;
use crate::advice::next_step::{Means, NextStep, Reader};
use crate::model::ConnectionFlags;

/// A repair that replaces data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::EnumIter)]
pub enum Procedure {
    Replace,
    RecoverQuorum,
    Restore,
}

/// The page for one [`Procedure`].
#[derive(Debug, PartialEq, Eq)]
pub struct Manual {
    /// Names the distribution's own procedure.
    /// It gives no order, because the step before it can have a condition.
    pub summary: &'static str,
    pub url: &'static str,
}

impl From<&Manual> for NextStep {
    fn from(manual: &Manual) -> Self {
        harmless!("read the manual first: {}", manual.summary).by(Means::Link(manual.url))
    }
}

impl fmt::Display for Manual {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        NextStep::from(self).print(Reader::Shell, &ConnectionFlags::default()).fmt(f)
    }
}

#[derive(Debug, PartialEq, Eq)]
pub struct Manuals {
    replace: Manual,
    recover_quorum: Manual,
    restore: Manual,
}

impl Manuals {
    pub const fn of(&self, procedure: Procedure) -> &Manual {
        match procedure {
            Procedure::Replace => &self.replace,
            Procedure::RecoverQuorum => &self.recover_quorum,
            Procedure::Restore => &self.restore,
        }
    }
}

const ETCD_RECOVERY: &str = "https://etcd.io/docs/latest/op-guide/recovery/";

const K3S_SNAPSHOTS: &str = "https://docs.k3s.io/cli/etcd-snapshot";
pub(super) const K3S: Manuals = Manuals {
    replace: Manual {
        summary: "a replacement deletes the node, and joins the server again",
        url: "https://docs.k3s.io/datastore/ha-embedded",
    },
    recover_quorum: Manual { summary: "it describes k3s server --cluster-reset", url: K3S_SNAPSHOTS },
    restore: Manual {
        summary: "it describes k3s server --cluster-reset with --cluster-reset-restore-path",
        url: K3S_SNAPSHOTS,
    },
};

const RKE2_BACKUP: &str = "https://docs.rke2.io/datastore/backup_restore";
pub(super) const RKE2: Manuals = Manuals {
    replace: Manual {
        summary: "a replacement deletes the node, and joins the server again",
        url: "https://docs.rke2.io/install/ha",
    },
    recover_quorum: Manual { summary: "it describes rke2 server --cluster-reset", url: RKE2_BACKUP },
    restore: Manual {
        summary: "it describes rke2 server --cluster-reset with --cluster-reset-restore-path",
        url: RKE2_BACKUP,
    },
};

pub(super) const K0S: Manuals = Manuals {
    replace: Manual {
        summary: "see its section \"Remove or replace a controller\"",
        url: "https://docs.k0sproject.io/stable/remove_controller/",
    },
    recover_quorum: Manual {
        summary: "it has the steps of etcd, because k0s has no procedure for this",
        url: ETCD_RECOVERY,
    },
    restore: Manual {
        summary: "it describes k0s restore, which takes only an archive of k0s backup",
        url: "https://docs.k0sproject.io/stable/backup/",
    },
};

const OPENSHIFT_BACKUP: &str = "https://docs.redhat.com/en/documentation/openshift_container_platform/latest/html/backup_and_restore/control-plane-backup-and-restore";
pub(super) const OPENSHIFT: Manuals = Manuals {
    replace: Manual {
        summary: "see its section \"Replacing an unhealthy etcd member\"",
        url: OPENSHIFT_BACKUP,
    },
    recover_quorum: Manual {
        summary: "it describes quorum-restore.sh, since OpenShift 4.18",
        url: OPENSHIFT_BACKUP,
    },
    restore: Manual {
        summary: "it describes cluster-restore.sh, which takes only a backup of cluster-backup.sh",
        url: OPENSHIFT_BACKUP,
    },
};

const TALOS_RECOVERY: Manual = Manual {
    summary: "it describes talosctl bootstrap --recover-from",
    url: "https://docs.siderolabs.com/talos/v1.13/build-and-extend-talos/cluster-operations-and-maintenance/disaster-recovery",
};
pub(super) const TALOS: Manuals = Manuals {
    replace: Manual {
        summary: "it describes talosctl etcd remove-member, and a reset of the node",
        url: "https://docs.siderolabs.com/talos/v1.13/troubleshooting/troubleshooting",
    },
    recover_quorum: TALOS_RECOVERY,
    restore: TALOS_RECOVERY,
};

const BITNAMI_CHART: &str = "https://github.com/bitnami/charts/tree/main/bitnami/etcd";
pub(super) const BITNAMI: Manuals = Manuals {
    replace: Manual {
        summary: "with Bitnami's chart, a pod without data joins by itself",
        url: BITNAMI_CHART,
    },
    recover_quorum: Manual {
        summary: "it describes startFromSnapshot, and a pod that restarts can delete its data",
        url: BITNAMI_CHART,
    },
    restore: Manual { summary: "it describes startFromSnapshot", url: BITNAMI_CHART },
};

const OF_OPERATOR: &str = "your operator has its own procedure";
pub(super) const OPERATOR: Manuals = Manuals {
    replace: Manual {
        summary: OF_OPERATOR,
        url: "https://etcd.io/docs/latest/op-guide/runtime-configuration/",
    },
    recover_quorum: Manual { summary: OF_OPERATOR, url: ETCD_RECOVERY },
    restore: Manual { summary: OF_OPERATOR, url: ETCD_RECOVERY },
};
