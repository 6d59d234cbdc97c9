//! Reads the certificates of etcd into memory: from Secrets, or from a node of kubeadm or RKE2.

use std::path::Path;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use itertools::Itertools;
use serde_json::{Value, json};
use tokio::process::Child;
use tokio::time::{Instant, sleep, timeout};

use super::command::{in_shell, require_right, run, run_before, run_json};
use super::error::{KubectlError, PluginError};
use crate::model::host::pods::{KubeContext, PodCluster};
use crate::model::installation::InstallationKind;
use crate::model::text::shell_quoted;
use crate::model::{Part, Sentence, sentence};

/// A certificate or a key. Without `Debug`, because `text` can be a private key.
pub struct PemFile {
    /// Messages name the file by this text, such as `secret/etcd-client/tls.key`.
    pub name: String,
    pub text: String,
}

/// The certificates that were found. At least one of the two fields is set.
pub struct PemFiles {
    pub cacert: Option<PemFile>,
    /// Client certificate and its key.
    pub client: Option<(PemFile, PemFile)>,
}

/// The keys in a Secret, as cert-manager, kubeadm, Kamaji, etcd-operator and the manifests of etcdtop name them.
const CA_NAMES: [&str; 4] = ["ca.crt", "ca.pem", "etcd-client-ca.crt", "server-ca.crt"];
const CLIENT_NAMES: [&str; 5] =
    ["client", "healthcheck-client", "etcd-client", "apiserver-etcd-client", "tls"];

/// Each of `secrets` is `NAME` in the namespace of the pods, or `NAMESPACE/NAME`.
///
/// # Errors
/// Fails if a Secret cannot be read, has no certificate under a known key, or contradicts another one.
pub async fn read_secrets(context: &KubeContext, secrets: &[String]) -> Result<PemFiles, PluginError> {
    let mut all = PemFiles { cacert: None, client: None };
    for secret in secrets {
        let PemFiles { cacert, client } = read_secret(context, secret).await?;
        if let (Some(first), Some(second)) = (&all.cacert, &cacert) {
            require_same(first, second, "authorities")?;
        }
        if let (Some((first, _)), Some((second, _))) = (&all.client, &client) {
            require_same(first, second, "client certificates")?;
        }
        all = PemFiles { cacert: all.cacert.or(cacert), client: all.client.or(client) };
    }
    Ok(all)
}

fn require_same(first: &PemFile, second: &PemFile, what: &str) -> Result<(), PluginError> {
    if first.text.trim() == second.text.trim() {
        return Ok(());
    }
    Err(PluginError::Usage(format!(
        "{} and {} are different {what}: remove one --secret",
        first.name, second.name
    )))
}

async fn read_secret(context: &KubeContext, secret: &str) -> Result<PemFiles, PluginError> {
    let (namespace, name) = secret.split_once('/').unwrap_or((&context.namespace, secret));
    let context = KubeContext { namespace: namespace.to_owned(), ..context.clone() };
    let object =
        run_json(&context, &["get", &format!("secret/{name}")]).await.map_err(|error| match error {
            KubectlError::Other(reason) => PluginError::Usage(format!(
                "--secret {secret} cannot be read in the namespace {namespace}: {reason}; correct the \
                 name, or use --secret NAMESPACE/NAME"
            )),
            other => PluginError::from_kubectl(&context, &other),
        })?;
    let cacert = CA_NAMES.into_iter().find_map(|key| file_in_secret(&object, name, key));
    let client = CLIENT_NAMES.iter().find_map(|stem| {
        let cert = file_in_secret(&object, name, &format!("{stem}.crt"));
        cert.zip(file_in_secret(&object, name, &format!("{stem}.key")))
    });
    if cacert.is_none() && client.is_none() {
        let keys = object["data"].as_object().into_iter().flat_map(|data| data.keys()).join(", ");
        return Err(PluginError::Usage(format!(
            "--secret {secret} has no known certificate (its keys: {keys}); use a Secret with ca.crt, \
             tls.crt and tls.key"
        )));
    }
    Ok(PemFiles { cacert, client })
}

fn file_in_secret(secret: &Value, name: &str, key: &str) -> Option<PemFile> {
    let bytes =
        BASE64_STANDARD.decode(secret["data"][key].as_str()?).ok().filter(|bytes| !bytes.is_empty())?;
    Some(PemFile { name: format!("secret/{name}/{key}"), text: String::from_utf8(bytes).ok()? })
}

/// The kubelet ends the pod after this time, whatever happens to etcdtop.
const POD_LIFETIME: Duration = Duration::from_secs(120);
/// The node may have to pull the image.
const POD_START_TIMEOUT: Duration = Duration::from_secs(60);
const DELETE_TIMEOUT: Duration = Duration::from_secs(10);
/// The API server gives up after this time.
/// etcdtop waits longer, so that no pod is created after the deletion.
const CREATE_TIMEOUT: Duration = Duration::from_secs(20);
/// A logout sends its signals to all processes of the user, so the shell ignores them.
const DELETE_SCRIPT: &str = r#"trap '' HUP INT TERM; read -r line; exec "$@" >/dev/null 2>&1"#;

/// Returns the authority, a client certificate and its key. They are in one directory on each control-plane
/// node. The pod does not see the key of the CA.
const fn node_files(kind: InstallationKind) -> Option<[&'static str; 3]> {
    match kind {
        InstallationKind::Kubeadm => Some(["ca.crt", "healthcheck-client.crt", "healthcheck-client.key"]),
        // With the CIS profile, server-client.key belongs to the user etcd, so the pod could not read it.
        InstallationKind::Rke2 => Some(["server-ca.crt", "client.crt", "client.key"]),
        _ => None,
    }
}

/// The step of a [`DebugPod`] that has failed. `events` is the command that shows the events of the pod.
#[derive(Debug, thiserror::Error)]
pub enum DebugPodError {
    #[error("/bin/sh does not start: {0}")]
    Shell(std::io::Error),
    #[error("etcd has raised NOSPACE, so Kubernetes cannot create a pod")]
    NoSpace,
    #[error("the pod was not created: {0}")]
    Create(KubectlError),
    #[error("the state of the pod is unknown: {0}")]
    State(KubectlError),
    #[error("the pod has failed on {node}: for the reason, run {events}")]
    Failed { node: String, events: String },
    #[error(
        "{node} cannot pull the image {image}: add --debug-image with another image that has sleep and cat"
    )]
    Image { node: String, image: String },
    #[error("the pod did not start on {node} within {} s: for the reason, run {events}", POD_START_TIMEOUT.as_secs())]
    Timeout { node: String, events: String },
    #[error("{path} was not read: {error}")]
    Read { path: String, error: KubectlError },
}

/// Plan for a short-lived pod that reads etcd's client certificate on a node, as `kubectl debug node` would.
#[derive(Debug)]
pub struct DebugPod {
    context: KubeContext,
    name: String,
    node: String,
    directory: String,
    files: [&'static str; 3],
    image: String,
}

impl DebugPod {
    /// Returns `None` unless kubeadm or RKE2 has created the cluster. `image` must have `sleep` and `cat`.
    pub fn new(cluster: &PodCluster, image: &str) -> Option<Self> {
        let pod = cluster.best_pod()?;
        let (_, authority) = pod.tls_files.iter().find(|(flag, _)| *flag == "cacert")?;
        Some(Self {
            context: cluster.context.clone(),
            name: format!("etcdtop-debug-{:x}", jiff::Timestamp::now().as_microsecond() % (1 << 40)),
            node: pod.node.clone(),
            directory: Path::new(authority).parent()?.display().to_string(),
            files: node_files(cluster.kind)?,
            image: image.to_owned(),
        })
    }

    /// Returns the plan for the user, in lines of about 80 columns.
    pub fn describe(&self) -> String {
        let Self { context, name, node, directory, files, image } = self;
        let KubeContext { name: context, server, namespace, .. } = context;
        format!(
            "Plan: read the certificates of etcd in {context}\n  \
             API server: {server}\n  \
             They are only on the nodes. They give full access to all data.\n\
             1  create the pod {namespace}/{name} on {node}\n   \
                image {image}, as root, on the network of the node\n\
             2  read from {directory}, into memory only:\n   \
                {}\n\
             3  delete the pod; if that fails, it ends by itself after {} s\n",
            files.join(", "),
            POD_LIFETIME.as_secs()
        )
    }

    /// Fails if the user lacks a right for this plan, or for the connections after it.
    pub async fn check_rights(&self) -> Result<(), PluginError> {
        let rights = [
            ("create", "pods/portforward"),
            ("create", "pods"),
            ("get", "pods"),
            ("create", "pods/exec"),
            ("delete", "pods"),
        ];
        let checks = rights.map(|(verb, resource)| require_right(&self.context, verb, resource));
        futures_util::future::join_all(checks).await.into_iter().collect()
    }

    fn manifest(&self) -> Value {
        let mut mounts = Vec::new();
        let mut volumes = Vec::new();
        for (i, file) in self.files.iter().enumerate() {
            let name = format!("file-{i}");
            let path = format!("{}/{file}", self.directory);
            mounts.push(json!({"name": name, "mountPath": path, "readOnly": true}));
            volumes.push(json!({"name": name, "hostPath": {"path": path, "type": "File"}}));
        }
        json!({"apiVersion": "v1", "spec": {
            "nodeName": self.node,
            // The pod needs no network. With this setting it also starts if the network plugin is broken.
            "hostNetwork": true,
            "tolerations": [{"operator": "Exists"}],
            "activeDeadlineSeconds": POD_LIFETIME.as_secs(),
            "terminationGracePeriodSeconds": 0,
            "automountServiceAccountToken": false,
            "volumes": volumes,
            "containers": [{
                "name": "debug",
                "image": self.image,
                "imagePullPolicy": "IfNotPresent",
                "command": ["sleep", POD_LIFETIME.as_secs().to_string()],
                "volumeMounts": mounts,
                "securityContext": {
                    "runAsUser": 0,
                    "allowPrivilegeEscalation": false,
                    "readOnlyRootFilesystem": true,
                    "capabilities": {"drop": ["ALL"]},
                    // With SELinux, the usual type of containers may not read files of the node.
                    "seLinuxOptions": {"type": "spc_t"},
                },
            }],
        }})
    }

    /// Runs the plan. `warn` gets a message if the pod was not deleted.
    pub async fn read_certificates(&self, warn: impl FnOnce(Sentence)) -> Result<PemFiles, DebugPodError> {
        // This shell starts before the pod exists, so that it also deletes the pod if etcdtop is killed.
        let delete =
            ["delete", "pod", &self.name, "--wait=false", "--ignore-not-found", "--request-timeout=10s"];
        let mut deletion = in_shell(DELETE_SCRIPT, &self.context, &delete)
            // With `--interactive` in a kuberc, kubectl deletes nothing and exits with 0.
            // Only this call ignores that file, because it can also restrict the credential plugins.
            .and_then(|mut shell| shell.env("KUBERC", "off").spawn())
            .map_err(DebugPodError::Shell)?;
        let files = self.create_and_read(&deletion).await;
        // `wait` closes the standard input of the shell.
        if !matches!(timeout(DELETE_TIMEOUT, deletion.wait()).await, Ok(Ok(status)) if status.success()) {
            let command = self.context.kubectl(&format!("delete pod {} --ignore-not-found", self.name));
            warn(sentence!("the pod ends by itself, but it was not deleted: run {}", Part::Command(command)));
        }
        files
    }

    async fn create_and_read(&self, deletion: &Child) -> Result<PemFiles, DebugPodError> {
        let create = [
            "run",
            &self.name,
            &format!("--image={}", self.image),
            "--restart=Never",
            "--labels=app.kubernetes.io/name=etcdtop-debug",
            // The deletion waits for this call, also after etcdtop has ended.
            &format!("--request-timeout={}s", CREATE_TIMEOUT.as_secs()),
            &format!("--overrides={}", self.manifest()),
        ];
        let created = run_before(deletion, &self.context, &create, CREATE_TIMEOUT * 2).await;
        created.map_err(|error| match error {
            KubectlError::Other(reason) if reason.contains("space exceeded") => DebugPodError::NoSpace,
            other => DebugPodError::Create(other),
        })?;
        self.wait_until_running().await?;
        let [cacert, cert, key] = self.files.map(|file| self.read_file(file));
        let (cacert, cert, key) = tokio::try_join!(cacert, cert, key)?;
        Ok(PemFiles { cacert: Some(cacert), client: Some((cert, key)) })
    }

    /// The output of `exec` goes only to this process.
    /// The output of the container would go to its log on the node.
    async fn read_file(&self, file: &str) -> Result<PemFile, DebugPodError> {
        let path = format!("{}/{file}", self.directory);
        match run(&self.context, &["exec", &self.name, "--container=debug", "--", "cat", &path]).await {
            Ok(text) => Ok(PemFile { name: format!("{}:{path}", self.node), text }),
            Err(error) => Err(DebugPodError::Read { path, error }),
        }
    }

    async fn wait_until_running(&self) -> Result<(), DebugPodError> {
        let node = self.node.clone();
        let events = self.context.kubectl(&format!("events --for pod/{}", shell_quoted(&self.name)));
        let deadline = Instant::now() + POD_START_TIMEOUT;
        while Instant::now() < deadline {
            let pod = run_json(&self.context, &["get", "pod", &self.name]).await;
            let status = &pod.map_err(DebugPodError::State)?["status"];
            let waits_for =
                status["containerStatuses"][0]["state"]["waiting"]["reason"].as_str().unwrap_or_default();
            match status["phase"].as_str() {
                Some("Running") => return Ok(()),
                Some("Failed" | "Succeeded") => return Err(DebugPodError::Failed { node, events }),
                _ => {}
            }
            if waits_for.contains("Image") {
                return Err(DebugPodError::Image { node, image: self.image.clone() });
            }
            sleep(Duration::from_millis(250)).await;
        }
        Err(DebugPodError::Timeout { node, events })
    }
}
