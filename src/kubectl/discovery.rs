//! Reads the kubeconfig, and finds the pods of etcd.

use std::collections::BTreeMap;
use std::path::Path;

use itertools::Itertools;
use serde_json::{Value, json};

use super::command::run_json;
use super::error::{KubectlError, PluginError};
use crate::model::Order;
use crate::model::endpoint::DEFAULT_CLIENT_PORT;
use crate::model::host::liveness::LivenessProbe;
use crate::model::host::pods::{EtcdPod, KubeContext, PodCluster};
use crate::model::installation::{Installation, InstallationKind};
use crate::model::text::{quoted_path, shell_quoted};

const CONTROL_PLANE_NAMESPACE: &str = "kube-system";
/// kubeadm and RKE2 give this label to the static pods of etcd.
const CONTROL_PLANE_SELECTOR: &str = "component=etcd";
/// Each row has a flag of etcdctl, the setting of etcd with a file for it, and the name of that file on RKE2.
const TLS_FILES: [(&str, &str, &str); 3] = [
    ("cacert", "trusted-ca-file", "server-ca.crt"),
    ("cert", "cert-file", "server-client.crt"),
    ("key", "key-file", "server-client.key"),
];

/// The flags mean what they mean in kubectl.
/// Without a namespace and a selector, they select the etcd of the control plane.
#[derive(Debug, Default)]
pub struct PodQuery {
    pub kubeconfig: Option<String>,
    pub context: Option<String>,
    pub namespace: Option<String>,
    pub selector: Option<String>,
}

/// # Errors
/// Fails if kubectl fails, if no pod runs etcd, or if the pods belong to several clusters and the query has
/// no selector.
pub async fn find_cluster(query: &PodQuery) -> Result<PodCluster, PluginError> {
    let context = read_context(query).await?;
    let is_default = query.selector.is_none() && context.namespace == CONTROL_PLANE_NAMESPACE;
    let selector = query.selector.as_deref().unwrap_or(if is_default { CONTROL_PLANE_SELECTOR } else { "" });
    let list = run_json(&context, &["get", "pods", &format!("--selector={selector}")]).await;
    let list = list.map_err(|e| PluginError::from_kubectl(&context, &e))?;
    select_cluster(context, query.selector.as_deref(), items(&list["items"]))
}

/// Reads only the kubeconfig.
pub async fn read_context(query: &PodQuery) -> Result<KubeContext, PluginError> {
    let name = query.context.clone().unwrap_or_default();
    let given = KubeContext { kubeconfig: query.kubeconfig.clone(), name, ..KubeContext::default() };
    let config = run_json(&given, &["config", "view", "--minify"]).await.map_err(|error| {
        PluginError::Usage(match error {
            KubectlError::Other(reason) => format!(
                "the kubeconfig names no usable context ({reason}); use --kubeconfig FILE, or --context \
                 with a name from kubectl config get-contexts"
            ),
            other => format!("{other}; {}", other.remedy().join("; ")),
        })
    })?;
    let context = &config["contexts"][0];
    let cluster = &config["clusters"][0]["cluster"];
    let namespace = match (&query.namespace, &query.selector) {
        (Some(namespace), _) if !namespace.is_empty() => namespace,
        (_, Some(_)) => context["context"]["namespace"].as_str().unwrap_or("default"),
        (_, None) => CONTROL_PLANE_NAMESPACE,
    };
    Ok(KubeContext {
        name: text(&context["name"]).to_owned(),
        server: text(&cluster["server"]).to_owned(),
        tls_server_name: cluster["tls-server-name"].as_str().map(str::to_owned),
        namespace: namespace.to_owned(),
        ..given
    })
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(super) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn has_annotation(pod: &Value, name: &str) -> bool {
    pod["metadata"]["annotations"][name].is_string()
}

fn is_static(pod: &Value) -> bool {
    has_annotation(pod, "kubernetes.io/config.mirror")
}

/// Returns the name of the `StatefulSet`, or the component of a static pod.
/// Other pods with etcd's image are usually clients.
fn group_of(pod: &Value) -> Option<&str> {
    if is_static(pod) {
        let labels = &pod["metadata"]["labels"];
        return Some(labels["component"].as_str().or(labels["k8s-app"].as_str()).unwrap_or("etcd"));
    }
    let mut owners = items(&pod["metadata"]["ownerReferences"]).iter();
    owners.find(|owner| owner["kind"] == "StatefulSet").map(|owner| text(&owner["name"]))
}

fn is_member(pod: &Value, selector: Option<&str>) -> bool {
    match (group_of(pod), selector) {
        (Some(_), None) => etcd_container(pod).is_some(),
        (Some(_), Some(_)) => true,
        (None, None) => false,
        (None, Some(_)) => etcd_container(pod).is_some() && pod["spec"]["restartPolicy"] != "Never",
    }
}

fn select_cluster(
    context: KubeContext,
    selector: Option<&str>,
    pods: &[Value],
) -> Result<PodCluster, PluginError> {
    let mut members: Vec<_> = pods.iter().filter(|pod| is_member(pod, selector)).collect();
    members.order_by_key(|pod| text(&pod["metadata"]["name"]));
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for pod in &members {
        groups.entry(group_of(pod)).or_default().push(*pod);
    }
    let KubeContext { name, namespace, .. } = &context;
    if groups.is_empty() {
        return Err(no_pods(&context, selector));
    }
    let group = match (groups.keys().exactly_one(), selector) {
        (Ok(Some(group)), _) => *group,
        (_, Some(selector)) => selector,
        (_, None) => {
            let mut choices = groups.into_iter().map(|(group, own)| {
                let label = distinct_label(&own, &members).unwrap_or_else(|| "LABEL".into());
                format!("-l {} for {}", shell_quoted(&label), group.unwrap_or_default())
            });
            return Err(PluginError::Usage(format!(
                "context {name} has several etcd clusters in the namespace {namespace}: add {}",
                choices.join(", or ")
            )));
        }
    };
    let is_control_plane = members.iter().all(|pod| is_static(pod));
    Ok(PodCluster {
        name: if is_control_plane && group == "etcd" {
            name.clone()
        } else {
            format!("{name}/{namespace}/{group}")
        },
        is_control_plane,
        kind: members.iter().map(|pod| kind_of(pod)).all_equal_value().unwrap_or_default(),
        pods: members.into_iter().map(read_pod).collect(),
        context,
    })
}

fn kind_of(pod: &Value) -> InstallationKind {
    let metadata = &pod["metadata"];
    let manager = text(&metadata["labels"]["app.kubernetes.io/managed-by"]);
    let owner = text(&metadata["ownerReferences"][0]["kind"]);
    if is_static(pod) {
        kind_of_static_pod(pod)
    } else if variable(main_container(pod), "ETCD_ON_K8S").is_some()
        || (owner == "StatefulSet" && variable(main_container(pod), "BITNAMI_DEBUG").is_some())
    {
        InstallationKind::Bitnami
    } else if owner.starts_with("Etcd") || manager.ends_with("operator") || manager == "etcd-druid" {
        InstallationKind::Operator
    } else if owner == "StatefulSet" {
        InstallationKind::StatefulSet
    } else {
        InstallationKind::Unknown
    }
}

fn kind_of_static_pod(pod: &Value) -> InstallationKind {
    if has_annotation(pod, "kubeadm.kubernetes.io/etcd.advertise-client-urls") {
        InstallationKind::Kubeadm
    } else if has_annotation(pod, "etcd.k3s.io/initial") {
        InstallationKind::Rke2
    } else if pod["metadata"]["namespace"] == "openshift-etcd" {
        InstallationKind::OpenShift
    } else {
        InstallationKind::Unknown
    }
}

fn no_pods(context: &KubeContext, selector: Option<&str>) -> PluginError {
    let KubeContext { name, namespace, .. } = context;
    PluginError::Unreachable(match selector {
        None if namespace == CONTROL_PLANE_NAMESPACE => format!(
            "context {name} shows no pod of etcd: its etcd runs outside of pods, or a provider (EKS, GKE, \
             AKS) hides it. If you can log in to a host of etcd, run etcdtop as root there. For your own \
             etcd in a StatefulSet, use -n NAMESPACE. On OpenShift, use -n openshift-etcd. Talos has no \
             pod and no shell: use snapshot inspect on the file of talosctl etcd snapshot, and diagnose \
             --log on the output of talosctl logs etcd"
        ),
        None => format!(
            "context {name} has no StatefulSet of etcd in the namespace {namespace}: correct -n, or select \
             the pods with -l LABEL=VALUE"
        ),
        Some(selector) => {
            format!(
                "context {name} has no pod of etcd with {selector} in the namespace {namespace}: correct \
                 -l or -n"
            )
        }
    })
}

/// Returns a label that all of `own` have, and no other pod.
fn distinct_label(own: &[&Value], all: &[&Value]) -> Option<String> {
    let labels = own.first()?["metadata"]["labels"].as_object()?;
    let (name, value) = labels.iter().find(|(name, value)| {
        // The StatefulSet controller adds these two. They change with each update, and with each pod.
        !matches!(name.as_str(), "controller-revision-hash" | "statefulset.kubernetes.io/pod-name")
            && all.iter().all(|pod| (pod["metadata"]["labels"][*name] == **value) == own.contains(pod))
    })?;
    Some(format!("{name}={}", text(value)))
}

/// `path` is a program or an image.
fn is_etcd(path: &Value) -> bool {
    text(path).rsplit('/').next().and_then(|file| file.split([':', '@']).next()) == Some("etcd")
}

fn has_client_port(container: &Value) -> bool {
    items(&container["ports"]).iter().any(|port| port["containerPort"] == DEFAULT_CLIENT_PORT)
}

fn etcd_container(pod: &Value) -> Option<&Value> {
    let containers = items(&pod["spec"]["containers"]);
    let by_name = containers.iter().find(|c| c["name"] == "etcd");
    let by_program = containers.iter().find(|c| is_etcd(&c["command"][0]) || is_etcd(&c["image"]));
    by_name.or(by_program).or(containers.iter().find(|c| has_client_port(c)))
}

/// Returns a setting of etcd from the command line, which may be a shell script, or from the environment.
/// As in Kubernetes, `$(NAME)` stands for a variable.
fn setting(container: &Value, name: &str) -> Option<String> {
    let variables = literal_variables(container);
    let own_variable = format!("ETCD_{}", name.to_uppercase().replace('-', "_"));
    let of_variable = variables.iter().find(|(other, _)| *other == own_variable).map(|(_, value)| *value);
    let mut value = flag_value(container, name).or(of_variable)?.to_owned();
    for (other, replacement) in variables {
        value = value.replace(&format!("$({other})"), replacement);
    }
    Some(value)
}

/// Returns the name and the value of each variable that has a `value` in the manifest.
fn literal_variables(container: &Value) -> Vec<(&str, &str)> {
    let variables = items(&container["env"]).iter();
    variables.filter_map(|v| Some((text(&v["name"]), v["value"].as_str()?))).collect()
}

/// Returns the word after the first `--name`.
fn flag_value<'a>(container: &'a Value, name: &str) -> Option<&'a str> {
    let line = items(&container["command"]).iter().chain(items(&container["args"]));
    let mut words = line
        .flat_map(|word| text(word).split([' ', '\t', '\n', '=', '"', '\'']))
        .filter(|word| !word.is_empty());
    words.find(|word| word.strip_prefix("--") == Some(name))?;
    words.next()
}

pub(super) fn main_container(pod: &Value) -> &Value {
    etcd_container(pod).unwrap_or(&pod["spec"]["containers"][0])
}

fn variable<'a>(container: &'a Value, name: &str) -> Option<&'a str> {
    items(&container["env"]).iter().find(|variable| variable["name"] == name)?["value"].as_str()
}

fn mount_of<'a>(container: &'a Value, directory: &str) -> Option<&'a Value> {
    let mounts = items(&container["volumeMounts"]).iter();
    let above = mounts.filter(|mount| Path::new(directory).starts_with(text(&mount["mountPath"])));
    above.max_by_key(|mount| text(&mount["mountPath"]).len())
}

/// Returns a mount for a debug container, which may have no `subPath`, and the quoted path of `directory`
/// there.
fn debug_mount(container: &Value, directory: &str) -> Option<(Value, String)> {
    let mount = mount_of(container, directory)?;
    let root = text(&mount["mountPath"]);
    let path =
        Path::new(root).join(text(&mount["subPath"])).join(Path::new(directory).strip_prefix(root).ok()?);
    let has_variable = directory.contains('$') || mount["subPathExpr"].is_string();
    if has_variable {
        return None;
    }
    Some((json!({"name": mount["name"], "mountPath": root}), quoted_path(&path)))
}

/// How a debug container reaches the WAL and the `member` directory of etcd.
struct DebugAccess {
    /// See [`Installation::mounts`].
    mounts: String,
    /// See [`Installation::directories`].
    directories: String,
}

/// Returns `None` if the data directory is unknown, or if a debug container cannot mount a directory.
fn debug_access(container: &Value) -> Option<DebugAccess> {
    let member_directory = format!("{}/member", setting(container, "data-dir")?);
    let mut mounts: Vec<Value> = Vec::new();
    let mut paths: Vec<String> = Vec::new();
    for directory in setting(container, "wal-dir").into_iter().chain([member_directory]) {
        let (mount, path) = debug_mount(container, &directory)?;
        if !mounts.contains(&mount) {
            mounts.push(mount);
        }
        paths.push(path);
    }
    let mut custom = json!({"volumeMounts": mounts});
    if let Some(user) = container.get("securityContext") {
        custom["securityContext"] = user.clone();
    }
    Some(DebugAccess { mounts: custom.to_string(), directories: paths.join(" ") })
}

fn read_installation(pod: &Value) -> Installation {
    let container = main_container(pod);
    let mut installation = Installation {
        container: Some(text(&container["name"]).to_owned()),
        stateful_set: group_of(pod).map(str::to_owned),
        ..Installation::default()
    };
    if let Some(access) = debug_access(container) {
        installation.mounts = Some(access.mounts);
        installation.directories = Some(access.directories);
    }
    installation
}

/// Returns the first port that has `client` in its name.
fn named_client_port(container: &Value) -> Option<u16> {
    let port = items(&container["ports"]).iter().find(|port| text(&port["name"]).contains("client"))?;
    port["containerPort"].as_u64()?.try_into().ok()
}

/// RKE2 has the settings of etcd in a config file, but mounts each certificate at its path on the node.
fn mounted_file(container: &Value, name: &str) -> Option<String> {
    let mut paths = items(&container["volumeMounts"]).iter().map(|mount| text(&mount["mountPath"]));
    paths.find(|path| Path::new(path).ends_with(name)).map(str::to_owned)
}

fn read_pod(pod: &Value) -> EtcdPod {
    let container = main_container(pod);
    let urls = setting(container, "listen-client-urls").unwrap_or_default();
    let url = urls.split(',').next().unwrap_or_default();
    let url_port = url.rsplit(':').next().and_then(|port| port.parse().ok());
    let named_port = named_client_port(container);
    let is_rke2 = kind_of(pod) == InstallationKind::Rke2;
    let has_tls = is_rke2 || url.starts_with("https://");
    let files = TLS_FILES.into_iter().filter_map(|(flag, name, of_rke2)| {
        let file = if is_rke2 { mounted_file(container, of_rke2) } else { setting(container, name) };
        Some((flag, file?))
    });
    let status = &pod["status"];
    EtcdPod {
        name: text(&pod["metadata"]["name"]).to_owned(),
        node: text(&pod["spec"]["nodeName"]).to_owned(),
        container: text(&container["name"]).to_owned(),
        port: url_port.or(named_port).unwrap_or(DEFAULT_CLIENT_PORT),
        addresses: items(&status["podIPs"]).iter().map(|address| text(&address["ip"]).to_owned()).collect(),
        is_ready: items(&status["conditions"]).iter().any(|c| c["type"] == "Ready" && c["status"] == "True"),
        has_tls,
        liveness_probe: Some(LivenessProbe::from_container(container)),
        tls_files: if has_tls { files.collect() } else { Vec::new() },
        installation: if is_static(pod) { Installation::default() } else { read_installation(pod) },
        variables: items(&container["env"]).iter().map(|v| text(&v["name"]).to_owned()).collect(),
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn pod(name: &str, owner: &str, container: &Value) -> Value {
        let set = name.rsplit_once('-').unwrap().0;
        let labels = json!({"app": "etcd", "controller-revision-hash": set, "release": set});
        json!({
            "metadata": {"name": name, "labels": labels, "ownerReferences": [{"kind": owner, "name": set}]},
            "spec": {"containers": [{"name": "proxy", "image": "envoy"}, container]},
        })
    }

    fn select(selector: Option<&str>, pods: &[Value]) -> Result<PodCluster, String> {
        let context = KubeContext { name: "prod".into(), namespace: "db".into(), ..KubeContext::default() };
        select_cluster(context, selector, pods).map_err(|e| e.to_string())
    }

    #[test]
    fn port_and_tls_are_read_from_flags_scripts_and_variables() {
        for (container, port, has_tls) in [
            (
                json!({"name": "db", "command": ["/bin/etcd", "--listen-client-urls=https://[::]:4001,http://a:1"]}),
                4001,
                true,
            ),
            (
                json!({"name": "etcd", "args": ["-c", "exec etcd \\\n \
                    --listen-client-urls \"http://0.0.0.0:4002\""]}),
                4002,
                false,
            ),
            (
                json!({"name": "db", "image": "x/etcd:3.5", "env": [{"name": "ETCD_LISTEN_CLIENT_URLS", "value": "https://$(IP):4003"}]}),
                4003,
                true,
            ),
            (
                json!({"name": "etcd", "ports": [{"name": "peer", "containerPort": 1}, {"name": "client", "containerPort": 4004}]}),
                4004,
                false,
            ),
            (
                json!({"name": "etcd", "args": ["--listen-client-urls=$(S)://0.0.0.0:4005"], "env": [{"name": "S", "value": "https"}]}),
                4005,
                true,
            ),
            (json!({"name": "db", "ports": [{"containerPort": 2379}]}), 2379, false),
        ] {
            let found = select(None, &[pod("a-0", "StatefulSet", &container)]).unwrap();
            assert_eq!((found.pods[0].port, found.pods[0].has_tls), (port, has_tls), "{container}");
            assert_eq!(found.pods[0].container, container["name"]);
        }
    }

    #[test]
    fn chart_and_its_directories_are_recognised() {
        let container = json!({
            "name": "etcd",
            "args": ["--data-dir=/v/data", "--wal-dir=/v/wal"],
            "env": [{"name": "ETCD_ON_K8S", "value": "yes"}],
            "volumeMounts": [{"name": "v", "mountPath": "/v", "subPath": "a"}],
        });
        let chart = pod("a-0", "StatefulSet", &container);
        let found = read_pod(&chart);
        assert_eq!(kind_of(&chart), InstallationKind::Bitnami);
        assert_eq!(found.installation.directories.unwrap(), "/v/a/wal /v/a/data/member");
        assert_eq!(kind_of(&pod("a-0", "EtcdCluster", &json!({"name": "etcd"}))), InstallationKind::Operator);
    }

    #[test]
    fn static_pod_of_openshift_is_a_member_and_its_guard_is_not() {
        let script = "exec etcd \\\n --listen-client-urls=https://0.0.0.0:2379,unixs://${IP}:0";
        let member = json!({
            "metadata": {
                "name": "etcd-m1",
                "namespace": "openshift-etcd",
                "labels": {"app": "etcd", "k8s-app": "etcd"},
                "annotations": {"kubernetes.io/config.mirror": "1"},
            },
            "spec": {"containers": [{"name": "etcdctl"}, {"name": "etcd", "command": ["/bin/sh", "-c", script]}]},
        });
        let guard =
            json!({"metadata": {"name": "etcd-guard-m1"}, "spec": {"containers": [{"name": "guard"}]}});
        let found = select(None, &[guard, member]).unwrap();
        assert_eq!((found.kind, found.is_control_plane), (InstallationKind::OpenShift, true));
        let [pod] = &found.pods[..] else { panic!("{found:?}") };
        assert_eq!((pod.container.as_str(), pod.port, pod.has_tls), ("etcd", 2379, true));
    }

    #[test]
    fn two_stateful_sets_need_a_selector_and_other_pods_are_ignored() {
        let etcd = json!({"name": "etcd"});
        let mut pods = vec![
            pod("a-1", "StatefulSet", &etcd),
            pod("a-0", "StatefulSet", &etcd),
            pod("backup-1", "Job", &etcd),
            pod("redis-0", "StatefulSet", &json!({"name": "redis"})),
        ];
        let found = select(None, &pods).unwrap();
        assert_eq!(
            (found.name.as_str(), found.pods.iter().map(|pod| &pod.name).join(" ")),
            ("prod/db/a", "a-0 a-1".into())
        );
        pods.push(pod("b-0", "StatefulSet", &etcd));
        let error = select(None, &pods).unwrap_err();
        assert!(error.ends_with("add -l release=a for a, or -l release=b for b"), "{error}");
        assert_eq!(select(Some("release=b"), &pods[4..]).unwrap().name, "prod/db/b");
    }
}
