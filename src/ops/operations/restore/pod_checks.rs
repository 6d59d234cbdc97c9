//! The preflight checks of a restore that read the manifests of static pods.

use itertools::Itertools;

use super::checks::RestoreChecks;
use super::target::{EtcdPod, MemberRestore};
use crate::host::data_dir::RestoreStage;
use crate::host::static_pods::{API_SERVER, ETCD, MANIFESTS};
use crate::model::known_defects::minor_release;
use crate::model::next_step::NextStep;
use crate::model::text::quoted_path;

impl RestoreChecks {
    pub(super) fn check_static_pods(&mut self, restore: &MemberRestore) {
        let pods = &restore.request.pods;
        let moves_pods = restore.request.moves_pods;
        let path = pods.running.join(ETCD);
        if moves_pods || restore.stage < RestoreStage::Replaced {
            let must_stop: &[&str] = if moves_pods { &MANIFESTS } else { &[ETCD] };
            for copy in pods.copies(must_stop, &restore.data.path) {
                self.block(
                    format!("the kubelet also reads {}, so its pod would not stop", copy.display()),
                    "move it out of that directory",
                );
            }
        }
        let pod = match &restore.etcd_pod {
            Ok(Some(pod)) => pod,
            Ok(None) if moves_pods => {
                return self.block(
                    format!("--static-pods needs {}, which does not exist", path.display()),
                    "remove that flag, or use --manifest-dir",
                );
            }
            Ok(None) if restore.moved_manifest.is_some() => return self.check_api_server(restore),
            Ok(None) => return,
            Err(e) => {
                return self.block_unknown_pod(
                    restore,
                    format!("the settings of etcd's static pod are unknown, because {e}"),
                    restore.advice_to_stop_pods(None).after("continue only if you cannot correct that"),
                );
            }
        };
        let Some(directory) = pod.data_directory() else {
            let (reason, next) = match pod.manifest.mount_in_data(&pod.settings) {
                None => (
                    "has no --data-dir in a hostPath without subPath".into(),
                    restore.advice_to_stop_pods(None).after("continue only if you cannot correct that"),
                ),
                Some(at) => (
                    format!("has a separate volume at {}, which would keep its old files", at.display()),
                    restore
                        .advice_to_stop_pods(Some("replace the files of that volume by the restored files")),
                ),
            };
            return self.block_unknown_pod(restore, format!("etcd's static pod {reason}"), next);
        };
        if directory != restore.data.path {
            return self.block_or_warn(
                moves_pods,
                format!("etcd's static pod does not use {}", restore.data.path.display()),
                format!("To restore that pod, use --data-dir={}", quoted_path(&directory)),
            );
        }
        if !moves_pods && (pods.has_stopped_pods() || restore.stage < RestoreStage::Replaced) {
            self.block(
                "etcd is a static pod, which must stop before the restore and start after it",
                "use --static-pods",
            );
        }
        for name in
            MANIFESTS.iter().filter(|n| pods.running.join(n).exists() && pods.stopped.join(n).exists())
        {
            self.block(format!("{name} is also in {}", pods.stopped.display()), "move the older one away");
        }
        self.check_flags_and_image(restore, pod);
        self.check_api_server(restore);
    }

    fn block_unknown_pod(&mut self, restore: &MemberRestore, reason: String, next: NextStep) {
        self.block(reason, next);
        // The advice moves the manifest of the API server away, so the next run cannot check it.
        self.check_api_server(restore);
    }

    fn check_flags_and_image(&mut self, restore: &MemberRestore, pod: &EtcdPod) {
        for (flag, value, blocks) in
            [("name", &restore.name, true), ("initial-advertise-peer-urls", &restore.peer_urls, false)]
        {
            let Some(found) = pod.settings.get(flag).filter(|found| found != value) else { continue };
            if found.contains("$(") {
                self.warn(format!("--{flag} of etcd's static pod is unknown, because the kubelet sets {found}: check that it is {value}"));
            } else {
                self.block_or_warn(
                    blocks,
                    format!("etcd's static pod has --{flag}={found}, not {value}"),
                    match restore.request.survivor {
                        Some(_) => "correct its manifest",
                        None => "check --name and --initial-cluster",
                    },
                );
            }
        }
        let tag = pod.manifest.image().and_then(|image| image.split('@').next()?.rsplit(':').next());
        let written_by = restore.metadata.as_ref().and_then(|m| minor_release(m.etcd_version.as_ref()?));
        if let Some(found) = tag.and_then(|tag| minor_release(tag.trim_start_matches('v')))
            && let Some(needed) = restore.release.or(written_by)
            && found != needed
        {
            let line = format!(
                "the snapshot is of etcd {}.{}, and the static pod runs {}.{}",
                needed.0, needed.1, found.0, found.1
            );
            self.block_or_warn(found < needed, line, "change its image");
        }
    }

    /// An API server that finds no objects tells the kubelets to stop all pods.
    fn check_api_server(&mut self, restore: &MemberRestore) {
        let Some(manifest) = restore.request.pods.read(API_SERVER).transpose() else { return };
        let roots = restore.kubernetes_roots.iter().map(|root| String::from_utf8_lossy(root)).collect_vec();
        let Some(saved) = roots.first() else {
            return self.block(
                "the snapshot has no Kubernetes namespaces, so the kubelets would stop all pods",
                "use another snapshot",
            );
        };
        let Ok(manifest) = manifest else { return };
        let prefix = manifest.flag("etcd-prefix").unwrap_or_else(|| "/registry".into());
        if !prefix.contains("$(")
            && !roots.iter().any(|root| root.trim_matches('/') == prefix.trim_matches('/'))
        {
            self.block(format!("the API server reads {prefix}, and the snapshot has its objects below {saved}, so the kubelets would stop all pods"), format!("use another snapshot, or give the API server --etcd-prefix={saved}"));
        }
    }
}
