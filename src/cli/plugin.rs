//! `kubectl etcdtop`: takes the cluster from the kubeconfig, and the certificates from flags, Secrets or a
//! node.

use std::path::PathBuf;

use color_eyre::{Report, Result};

use super::global_args::{DEFAULT_DEBUG_IMAGE, GlobalArgs};
use super::output::{self, prompt};
use super::runtime::run_with_workers;
use crate::config::{Origin, Secret, Settings, Sourced, env};
use crate::kubectl::{
    DebugPod, PemFile, PemFiles, PluginError, PodQuery, find_cluster, read_context, read_secrets,
};
use crate::model::ConnectionFlag;
use crate::model::host::pods::PodCluster;
use crate::model::text::printable_lines;
use crate::os::activity::Activity;

const OTHER_WAYS: &str = "Without a pod, use --secret NAME, or --cacert, --cert and --key. For the control \
    plane, you can also run etcdtop as root on its host";

pub fn given_flags(global: &GlobalArgs) -> Vec<ConnectionFlag> {
    let plugin = &global.plugin;
    let debug_pod = plugin.debug_pod.map(|is_on| is_on.to_string());
    let values = [
        ("kubeconfig", &plugin.kubeconfig),
        ("namespace", &global.namespace),
        ("selector", &plugin.selector),
        ("debug_pod", &debug_pod),
        ("debug_image", &plugin.debug_image),
    ];
    let single = values.into_iter().filter_map(|(name, value)| Some(flag(name, value.clone()?)));
    single.chain(plugin.secret.iter().map(|secret| flag("secret", secret.clone()))).collect()
}

const fn flag(name: &'static str, value: String) -> ConnectionFlag {
    ConnectionFlag { name, value, is_variable: false }
}

fn count_secret_flags() -> usize {
    let words = std::env::args_os().take_while(|word| word != "--");
    words.filter(|word| word.to_string_lossy().split('=').next() == Some("--secret")).count()
}

/// Finds the pods of etcd, and makes them the cluster of the settings.
pub fn find_pods(global: &GlobalArgs, settings: &mut Settings) -> Result<()> {
    // clap drops the values before a command if the same flag also follows it.
    if count_secret_flags() > global.plugin.secret.len() {
        return Err(PluginError::Usage(
            "--secret is before and after the command: write all of them after it".into(),
        )
        .into());
    }
    // The variable may be set for this run only, so printed commands name the file.
    // A list of files has no flag.
    let of_variable = env("KUBECONFIG").filter(|files| !files.is_empty() && !files.contains(':'));
    let kubeconfig = global.plugin.kubeconfig.clone().or(of_variable);
    let kubeconfig =
        kubeconfig.map(|file| std::path::absolute(&file).map_or(file, |path| path.display().to_string()));
    let mut flags = given_flags(global);
    flags.retain(|flag| flag.name != "kubeconfig");
    flags.extend(kubeconfig.clone().map(|value| flag("kubeconfig", value)));
    let context = global.context.clone();
    let namespace = global.namespace.clone();
    let query = PodQuery { kubeconfig, context, namespace, selector: global.plugin.selector.clone() };
    let cluster = run_with_workers(1, async { Ok(find_cluster(&query).await?) })?;
    if query.namespace.is_none() && query.selector.is_some() {
        // The namespace of a context changes often.
        flags.push(flag("namespace", cluster.context.namespace.clone()));
    }
    settings.use_pods(cluster, flags);
    Ok(())
}

/// Returns the context of the kubeconfig that is in effect. It needs no API server.
pub fn context_name(global: &GlobalArgs) -> Option<String> {
    if global.context.is_some() {
        return global.context.clone();
    }
    let kubeconfig = global.plugin.kubeconfig.clone();
    let query = PodQuery { kubeconfig, context: None, namespace: None, selector: None };
    Some(run_with_workers(1, async { Ok(read_context(&query).await?) }).ok()?.name)
}

/// Adds the certificates that no flag has given. Without pods in the settings, it does nothing.
pub fn add_certificates(global: &GlobalArgs, settings: &mut Settings) -> Result<()> {
    let Some(cluster) = settings.pods.clone() else { return Ok(()) };
    let has_flags =
        settings.cacert.is_some() || settings.cert.is_some() || settings.insecure_skip_tls_verify.value;
    let files = match global.plugin.secret.as_slice() {
        [] if has_flags || !cluster.pods.iter().any(|pod| pod.has_tls) => return Ok(()),
        [] => run_with_workers(1, read_from_node(global, settings, &cluster))?,
        secrets => run_with_workers(1, async { Ok(read_secrets(&cluster.context, secrets).await?) })?,
    };
    if let (None, Some(cacert)) = (&settings.cacert, files.cacert) {
        settings.cacert = Some(keep_in_memory(settings, cacert));
    }
    if let (None, Some((cert, key))) = (&settings.cert, files.client) {
        settings.cert = Some(keep_in_memory(settings, cert));
        settings.key = Some(keep_in_memory(settings, key));
    }
    Ok(())
}

async fn read_from_node(global: &GlobalArgs, settings: &Settings, cluster: &PodCluster) -> Result<PemFiles> {
    let image = global.plugin.debug_image.as_deref().unwrap_or(DEFAULT_DEBUG_IMAGE);
    let Some(pod) = DebugPod::new(cluster, image) else {
        return Err(PluginError::Usage(explain(
            cluster,
            "A pod can read them from a node only on kubeadm and RKE2.",
        ))
        .into());
    };
    if settings.read_only.value {
        return Err(refuse(cluster, "In read-only mode, etcdtop creates no pod to read them."));
    }
    if global.plugin.debug_pod == Some(false) {
        return Err(refuse(cluster, "With --debug-pod=false, etcdtop creates no pod to read them."));
    }
    pod.check_rights().await?;
    if global.plugin.debug_pod.is_none() {
        output::write_stderr(&printable_lines(&pod.describe()));
        if !prompt::can_ask() {
            return Err(refuse(cluster, "Add --debug-pod to confirm the plan above."));
        }
        if !prompt::is_yes(&prompt::ask(prompt::START_QUESTION)) {
            return Err(refuse(cluster, "No pod was created."));
        }
    }
    note!("reading the certificates of {} with a short-lived pod", cluster.name);
    let _activity = Activity::new("waiting for the pod");
    let files = pod.read_certificates(|warning| warning!("{warning}")).await;
    Ok(files.map_err(|reason| PluginError::Unreachable(format!("{reason}. {OTHER_WAYS}")))?)
}

fn keep_in_memory(settings: &mut Settings, file: PemFile) -> Sourced<PathBuf> {
    settings.memory_files.insert(file.name.clone().into(), Secret::new(file.text));
    Sourced { value: file.name.into(), origin: Origin::Kubernetes }
}

fn explain(cluster: &PodCluster, reason: &str) -> String {
    format!("the etcd of {} needs certificates. {reason} {OTHER_WAYS}", cluster.name)
}

fn refuse(cluster: &PodCluster, reason: &str) -> Report {
    PluginError::Refused(explain(cluster, reason)).into()
}
