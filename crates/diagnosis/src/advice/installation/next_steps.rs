//! The words of next steps that depend on the installation.

use std::fmt::Display;
use std::path::Path;

use super::manuals::{Manual, Procedure};
use super::row::Repairs;
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::{Means, NextStep};
use crate::advice::setting::AdvisedSetting;
use crate::model::host::local_etcd::CertificateFile;
use crate::model::installation::{Installation, InstallationKind};
use crate::model::text::quoted_path;
use crate::model::{Sentence, UntrustedText};

const RELOAD_UNITS: &str = "run systemctl daemon-reload";

impl Installation {
    /// Returns `by_distribution` if the kind [is managed](InstallationKind::is_managed).
    pub fn by_owner<T>(&self, by_user: T, by_distribution: T) -> T {
        if self.kind.is_managed() { by_distribution } else { by_user }
    }

    /// Returns `None` if etcdtop has the steps of this repair.
    pub const fn manual(&self, procedure: Procedure) -> Option<&'static Manual> {
        match self.row().repairs {
            Repairs::Manual(manuals) => Some(manuals.of(procedure)),
            Repairs::Etcdtop | Repairs::Guided { .. } => None,
        }
    }

    /// Returns the step of a repair. The manual of a distribution takes the place of `means`.
    pub fn repair_step(&self, procedure: Procedure, text: impl Into<Sentence>, means: Means) -> Change {
        match self.manual(procedure) {
            Some(manual) => Change::new(text).then(NextStep::from(manual)),
            None => Change::new(text).by(means),
        }
    }

    /// Returns the next step that finds the cause on other hosts. `host` is a text such as `each host`.
    pub fn diagnose_advice(&self, host: impl Into<Sentence>) -> NextStep {
        if self.row().can_inspect_host {
            harmless!("find the cause").by_shell("etcdtop diagnose").on(host)
        } else {
            self.log_advice()
        }
    }

    /// Returns the words of a step that changes a setting of etcd.
    /// With a config file, etcd ignores its flags and variables.
    pub fn setting_advice(&self, setting: &AdvisedSetting, config_file: Option<&UntrustedText>) -> String {
        // A distribution writes that file again at each start.
        if let Some(path) = config_file
            && !self.kind.is_managed()
        {
            return format!("set {} in {path}", setting.config_lines().join(" and "));
        }
        if let Some(files) = &self.launcher_files
            && files.etcd_arguments.is_unit
        {
            let flags = setting.arguments().join(" --etcd-arg=");
            let path = quoted_path(&files.etcd_arguments.path);
            return format!("add --etcd-arg={flags} as the last flag in {path}, and {RELOAD_UNITS}");
        }
        let words = Sentence::from_template(self.row().set_flag, |name| {
            let texts = match name {
                "flags" => setting.flags(),
                "variables" => setting.variables(),
                "arguments" => setting.arguments(),
                "entries" => setting.string_entries(),
                _ => vec![self.value(name, &[])?],
            };
            Some(texts.join(" and ").into())
        });
        words.to_string()
    }

    /// Returns the setting of a launcher that chooses the address of the member, and its file.
    pub fn address_setting(&self) -> Option<String> {
        let launcher = self.kind.layout().launcher.as_ref()?;
        let found = self.launcher_files.as_ref().map(|files| files.address.path.as_path());
        let path = quoted_path(found.unwrap_or(Path::new(launcher.config)));
        Some(format!("{} in {path}", launcher.address_setting))
    }

    /// Returns the words of a step that makes a launcher use `address`.
    pub fn address_advice(&self, address: &str) -> Option<String> {
        let set = format!("set {} to {address}", self.address_setting()?);
        if self.launcher_files.as_ref().is_some_and(|files| files.address.is_unit) {
            return Some(format!("{set}, {RELOAD_UNITS}"));
        }
        Some(set)
    }

    /// Returns the words of a step that makes etcd use the data directory `path`, which is already quoted.
    pub fn data_dir_advice(&self, path: &str) -> String {
        if self.kind.is_managed() {
            return format!("make {} use {path}", self.row().name);
        }
        match self.kind {
            InstallationKind::Kubeadm => {
                format!("set the hostPath of the volume etcd-data in etcd.yaml to {path}")
            }
            InstallationKind::Docker | InstallationKind::Podman => format!("mount {path} as its data volume"),
            _ => format!("set its --data-dir to {path}"),
        }
    }

    /// Returns the next step if NOSPACE ends the program that has etcd built in.
    /// No member then runs long enough for a compaction. k3s disarms the alarm itself when it starts.
    pub(crate) fn no_space_exit_advice(&self) -> Option<Change> {
        const MANUAL: &str = "https://etcd.io/docs/latest/op-guide/maintenance/#space-quota";
        self.row().embedded_in?;
        let raise =
            Change::new(format!("to raise the quota, {}", self.setting_advice(&AdvisedSetting::Quota, None)));
        let manual = harmless!("read how to free space").by(Means::Link(MANUAL));
        Some(raise.then(self.start_advice()).on("each server").then(manual).with_start())
    }

    /// Returns `by_user`, unless the distribution promotes its learners.
    pub fn learner_advice(&self, by_user: Change) -> Change {
        self.by_owner(by_user, harmless!("wait until {} has promoted it", self.row().name).into())
    }

    /// Returns the step that leads to `recover quorum`. `place` is a text such as `the host of m2`.
    pub fn new_cluster_step(&self, condition: &str, place: &str) -> NextStep {
        match self.row().repairs {
            Repairs::Etcdtop => Change::new("make a new cluster")
                .by(Means::EtcdtopOnHost("recover quorum".into()))
                .only_if(condition)
                .on(place),
            Repairs::Guided { .. } => {
                let save =
                    harmless!("save its data first").by_etcdtop("snapshot save").only_if("if a pod responds");
                let restore = Change::new("make a new cluster with the steps that this prints")
                    .by_etcdtop("snapshot restore FILE")
                    .only_if(condition);
                harmless!("delete no pod and no volume").then(save).then(restore)
            }
            Repairs::Manual(manuals) => {
                let manual = manuals.of(Procedure::RecoverQuorum);
                if !self.row().can_inspect_host {
                    return Change::new("make a new cluster from the newest data")
                        .only_if(condition)
                        .then(manual);
                }
                let find = harmless!("find the best copy of the data").by_shell("etcdtop diagnose").on(place);
                find.then(Change::new("make a new cluster from the best copy").only_if(condition))
                    .then(manual)
            }
        }
    }

    /// Returns the next step that renews the server certificate.
    pub(crate) fn renewal_advice(&self) -> Change {
        self.change((self.row().renew_certificates)(), &[("certificate", "etcd-server")])
    }

    /// Returns the same for a file.
    /// kubeadm renews its own files, whichever program starts etcd, and no others.
    pub(crate) fn file_renewal_advice(&self, file: &CertificateFile) -> Change {
        match kubeadm_name(file) {
            Some(name) => {
                self.change((InstallationKind::Kubeadm.row().renew_certificates)(), &[("certificate", name)])
            }
            None if self.kind == InstallationKind::Kubeadm => Self::default().renewal_advice(),
            None => self.renewal_advice(),
        }
    }

    /// Returns the next step that adds `host` to a peer certificate.
    /// A renewal by kubeadm keeps the old names.
    pub(crate) fn peer_certificate_advice(&self, file: &CertificateFile, host: impl Display) -> Change {
        const KUBEADM_MANUAL: &str =
            "https://kubernetes.io/docs/reference/setup-tools/kubeadm/kubeadm-init-phase/#cmd-phase-certs";
        let issue = Change::new(format!(
            "issue a certificate for this host, with {host} as a subject alternative name"
        ));
        if kubeadm_name(file).is_some() {
            return issue.by(Means::Link(KUBEADM_MANUAL));
        }
        self.by_owner(issue, self.renewal_advice())
    }
}

fn kubeadm_name(file: &CertificateFile) -> Option<&'static str> {
    match file.path.raw().strip_prefix("/etc/kubernetes/pki/")? {
        "apiserver-etcd-client.crt" => Some("apiserver-etcd-client"),
        "etcd/peer.crt" => Some("etcd-peer"),
        "etcd/server.crt" => Some("etcd-server"),
        _ => None,
    }
}
