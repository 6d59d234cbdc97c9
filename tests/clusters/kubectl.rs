//! `kubectl etcdtop` on real members. A script stands in for kubectl, with answers that were recorded on kubeadm 1.34.

mod pod_evidence;
mod rke2;

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Stdio};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use etcdtop::sandbox::{SandboxOptions, SandboxTls};
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::common::certs::{CertPair, TestCerts};
use crate::common::process::{is_alive, wait_for_process};
use crate::common::pty::Pty;
use crate::common::run::program;
use crate::common::{clean_command, wait_for};
use crate::support::cluster::TestCluster;

const PODS: &str = include_str!("../data/kubectl/kubeadm-pods.json");
const CONTEXT: &str = "kubernetes-admin@kubernetes";
const REFUSED: &str =
    "The connection to the server 10.77.0.1:6443 was refused - did you specify the right host or port?";

/// A home directory with the plugin and with the script that stands in for kubectl.
struct Laptop(TempDir);

impl Laptop {
    /// The pods have TLS. They are called `etcd-m1` to `etcd-m3`, as kubeadm would call them.
    fn new() -> Self {
        let laptop = Self(tempfile::tempdir().unwrap());
        symlink(program(), laptop.home().join("kubectl-etcdtop")).unwrap();
        // Under sudo, the original belongs to another user, and etcdtop would not run it.
        let mut install = std::process::Command::new("install");
        assert!(install.arg("tests/clusters/kubectl/kubectl").arg(laptop.home()).status().unwrap().success());
        laptop.write("config.json", include_str!("../data/kubectl/config.json"));
        laptop.write("pods.json", &PODS.replace("etcd-cp", "etcd-m"));
        laptop
    }

    fn for_cluster(cluster: &TestCluster) -> Self {
        let laptop = Self::new();
        let mut pods: Value = serde_json::from_str(&laptop.read("pods.json")).unwrap();
        pods["items"].as_array_mut().unwrap().truncate(cluster.members().len());
        let scheme = if cluster.access().tls.cacert.is_some() { "https://" } else { "http://" };
        laptop.write("pods.json", &pods.to_string().replace("https://", scheme));
        for (number, member) in (1..).zip(cluster.members()) {
            laptop.write(&format!("port-etcd-m{number}"), member.client.raw().rsplit(':').next().unwrap());
        }
        laptop
    }

    /// The pods have the names of the members.
    fn for_stateful_set(cluster: &TestCluster) -> Self {
        let laptop = Self::for_cluster(cluster);
        let pods = laptop
            .read("pods.json")
            .replace("config.mirror", "other")
            .replace(r#""kind":"Node""#, r#""kind":"StatefulSet""#);
        laptop.write("pods.json", &pods.replace("etcd-m", "m"));
        for name in ["m1", "m2", "m3"] {
            laptop.write(&format!("port-{name}"), &laptop.read(&format!("port-etcd-{name}")));
        }
        laptop
    }

    fn home(&self) -> &Path {
        self.0.path()
    }

    fn write(&self, file: &str, text: &str) {
        std::fs::write(self.home().join(file), text).unwrap();
    }

    fn write_secret(&self, name: &str, files: &[(&str, &Path)]) {
        let mut secret = json!({"data": {}});
        for (key, file) in files {
            secret["data"][*key] = BASE64_STANDARD.encode(std::fs::read(file).unwrap()).into();
        }
        self.write(&format!("secret-{name}.json"), &secret.to_string());
    }

    fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.home().join(file)).unwrap_or_default()
    }

    fn variables(&self) -> [(&'static str, String); 6] {
        let home = self.home().display().to_string();
        let path = format!("{home}:{}", std::env::var("PATH").unwrap());
        [
            ("PATH", path),
            ("KUBECONFIG", String::new()),
            ("XDG_STATE_HOME", home.clone()),
            ("XDG_DATA_HOME", home.clone()),
            ("TMPDIR", home.clone()),
            ("HOME", home),
        ]
    }

    /// `line` is a line of bash, in which `plugin` stands for `kubectl etcdtop`.
    fn command(&self, line: &str) -> Command {
        let mut command = clean_command("bash");
        command.envs(self.variables()).current_dir(self.home()).stdin(Stdio::null());
        command.envs([("ETCDTOP_DIAL_TIMEOUT", "30s"), ("ETCDTOP_COMMAND_TIMEOUT", "30s")]);
        command.args(["-c", &line.replace("plugin ", "kubectl-etcdtop ")]);
        command
    }

    /// The long timeout keeps a busy machine from closing the connection.
    fn open(&self, args: &[&str]) -> Pty {
        let variables = self.variables();
        let variables: Vec<_> = variables.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let plugin = self.home().join("kubectl-etcdtop").display().to_string();
        Pty::program(80, 24, &plugin, &[&["--keepalive-timeout=10m"], args].concat(), &variables)
    }

    fn try_run(&self, line: &str) -> (i32, String) {
        let output = self.command(line).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    }

    #[track_caller]
    fn expect(&self, line: &str, code: i32, texts: &[&str]) -> String {
        let (found, output) = self.try_run(line);
        assert!(
            found == code && texts.iter().all(|text| output.contains(text)),
            "{line}: exit {found}\n{output}"
        );
        output
    }
}

async fn start_with_tls(certs: &TestCerts) -> (TestCluster, CertPair) {
    // The certificate lacks the name `localhost`, as in most StatefulSets.
    let pair = certs.issue("server", &["127.0.0.1", "etcd-0.etcd.db.svc"], 2099);
    let tls =
        SandboxTls { ca: certs.ca(), cert: pair.cert.clone(), key: pair.key.clone(), client_auth: true };
    (
        TestCluster::start(SandboxOptions { members: 1, tls: Some(tls), ..SandboxOptions::default() }).await,
        pair,
    )
}

#[test]
fn each_obstacle_has_a_reason_and_a_way_that_works() {
    let forbidden = r#"Error from server (Forbidden): pods is forbidden: User "bob" cannot list resource "pods" in API group """#;
    for (file, text, reason) in [
        (
            "error-get",
            REFUSED,
            "the API server refuses connections (https://10.77.0.1:6443), so the state of etcd is unknown",
        ),
        (
            "error-get",
            forbidden,
            "your Kubernetes user is not allowed to list pods in the namespace kube-system",
        ),
        ("pods.json", r#"{"items": []}"#, "a provider (EKS, GKE, AKS) hides it"),
        ("pods.json", r#"{"items": []}"#, "-n openshift-etcd"),
        ("pods.json", r#"{"items": []}"#, "talosctl logs etcd"),
    ] {
        let laptop = Laptop::new();
        laptop.write(file, text);
        let output = laptop.expect("plugin status", 4, &[CONTEXT, reason, "run etcdtop as root"]);
        assert_eq!(output.lines().count(), 1, "{output}");
        laptop.expect("plugin health", 3, &[reason]);
    }
}

#[test]
fn second_source_for_the_cluster_is_refused() {
    let laptop = Laptop::new();
    for (line, reason) in [
        ("ETCDCTL_ENDPOINTS=a:1 plugin status", "env -u ETCDCTL_ENDPOINTS kubectl etcdtop"),
        ("ETCDCTL_USER=root:secret plugin status", "env -u ETCDCTL_USER kubectl etcdtop"),
        ("ETCDTOP_CONTEXT=prod plugin status", "env -u ETCDTOP_CONTEXT kubectl etcdtop"),
        ("plugin --context prod --endpoints a:1 status", "and --endpoints selects another one"),
        ("plugin --context prod recover quorum", "works on the host where it runs"),
        ("plugin --context prod snapshot restore x.db", "works on the host where it runs"),
        ("plugin -n db snapshot restore x.db --static-pods", "works on the host where it runs"),
        (&format!("{} -n db status", program().display()), "run kubectl etcdtop instead"),
    ] {
        laptop.expect(line, 2, &[reason]);
    }
    assert_eq!(laptop.read("calls"), "");
}

#[test]
fn no_pod_is_created_without_a_confirmation_or_in_read_only_mode() {
    let laptop = Laptop::new();
    laptop.expect(
        "plugin defrag --yes",
        3,
        &["create the pod kube-system/etcdtop-debug-", "Add --debug-pod"],
    );
    laptop.expect("plugin --read-only --debug-pod status", 3, &["creates no pod", "--secret NAME"]);
    laptop.write("c.toml", "current_context = 'a'\n[contexts.a]\nendpoints = ['a:1']\nread_only = true\n");
    laptop.expect("plugin --config c.toml --debug-pod status", 3, &["creates no pod"]);
    laptop.expect("plugin --debug-pod config show", 0, &["pod/etcd-m1:2379"]);
    assert!(!laptop.read("calls").contains(" run "), "{}", laptop.read("calls"));
}

#[test]
fn full_etcd_is_named_as_the_reason_why_no_pod_starts() {
    let laptop = Laptop::new();
    laptop.write("error-run", "Error from server: etcdserver: mvcc: database space exceeded");
    laptop.expect("plugin --debug-pod status", 4, &["etcd has raised NOSPACE", "--secret NAME"]);
}

#[test]
fn pod_is_deleted_if_etcdtop_is_killed() {
    let laptop = Laptop::new();
    laptop.write("pending", "");
    let mut plugin = laptop.command("exec plugin --debug-pod status").stderr(Stdio::null()).spawn().unwrap();
    wait_for_process(plugin.id().cast_signed(), "the pod", || {
        laptop.read("calls").contains(" get pod etcdtop-debug-").then_some(())
    });
    assert!(!laptop.read("calls").contains(" delete pod "));
    plugin.kill().unwrap();
    plugin.wait().unwrap();
    wait_for("its deletion", || laptop.read("calls").contains(" delete pod etcdtop-debug-").then_some(()));
}

#[test]
fn pod_is_deleted_although_a_kuberc_asks_before_each_deletion() {
    let laptop = Laptop::new();
    laptop.write("kuberc", "defaults: [{command: delete, options: [{name: interactive, default: 'true'}]}]");
    laptop.write("error-exec", REFUSED);
    laptop.try_run("KUBERC=kuberc plugin --debug-pod status");
    assert_eq!(laptop.read("pod-events"), "created\ndeleted\n");
}

#[test]
fn pod_is_deleted_if_etcdtop_ends_during_its_creation() {
    for signal in [Signal::INT, Signal::TERM, Signal::HUP, Signal::KILL] {
        let laptop = Laptop::new();
        laptop.write("run-hung", "");
        let mut terminal = laptop.open(&["--debug-pod", "status"]);
        terminal
            .wait_for("kubectl run", || laptop.read("calls").contains(" run etcdtop-debug-").then_some(()));
        crate::common::process::send(terminal.pid(), signal);
        terminal.exit();
        std::fs::remove_file(laptop.home().join("run-hung")).unwrap();
        wait_for("both calls", || (laptop.read("pod-events").lines().count() == 2).then_some(()));
        assert_eq!(laptop.read("pod-events"), "created\ndeleted\n", "{signal:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dashboard_opens_after_the_plan_is_confirmed_and_leaves_no_key_or_process() {
    let certs = TestCerts::new();
    let (cluster, pair) = start_with_tls(&certs).await;
    let laptop = Laptop::for_cluster(&cluster);
    for (file, name) in [
        (&certs.ca(), "ca.crt"),
        (&pair.cert, "healthcheck-client.crt"),
        (&pair.key, "healthcheck-client.key"),
    ] {
        symlink(file, laptop.home().join(name)).unwrap();
    }
    let [log, recording] = ["log", "recording"].map(|name| laptop.home().join(name).display().to_string());
    let mut terminal = laptop.open(&["--log-file", &log, "--record", &recording]);
    terminal.wait("Start? [y/N]");
    terminal.send("y\n");
    terminal.wait_until("the cluster", |screen| {
        screen.contains(&format!("etcdtop {CONTEXT}")) && screen.contains('★')
    });
    crate::common::process::send(terminal.pid(), Signal::KILL);

    let calls = laptop.read("calls");
    let fixed = format!("--context={CONTEXT} --server=https://10.77.0.1:6443 --namespace=kube-system ");
    assert!(
        calls.lines().skip(1).all(|call| call.starts_with(&fixed)) && calls.contains(" delete pod "),
        "{calls}"
    );
    let mounts = (calls.matches("hostPath").count(), calls.matches(r#""type":"File""#).count());
    assert!(
        mounts == (3, 3) && !calls.contains("ca.key") && calls.contains(r#""activeDeadlineSeconds":120"#),
        "{calls}"
    );
    // grep does not follow the links to the certificates.
    laptop.expect("grep -r 'PRIVATE KEY' .", 1, &[]);
    wait_for("the end of each kubectl", || {
        laptop.read("forwarders").lines().all(|pid| !is_alive(pid.parse().unwrap())).then_some(())
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_come_from_a_secret_and_only_their_authority_is_trusted() {
    let certs = TestCerts::new();
    let (cluster, pair) = start_with_tls(&certs).await;
    let laptop = Laptop::for_cluster(&cluster);
    laptop
        .write_secret("client", &[("ca.crt", &certs.ca()), ("tls.crt", &pair.cert), ("tls.key", &pair.key)]);

    laptop.expect("plugin --read-only --secret certs/client status", 0, &["1 of 1 members healthy"]);
    assert!(laptop.read("calls").contains("--namespace=certs get secret/client"));
    let other = TestCerts::new();
    laptop.expect(
        &format!("plugin --secret client --cacert {} status", other.ca().display()),
        4,
        &["authority"],
    );
    laptop.expect(
        "plugin --secret client --server-name other.example status",
        4,
        &["not valid for other.example"],
    );
}

/// The first two Secrets have the keys of the chart kamaji-etcd.
#[tokio::test(flavor = "multi_thread")]
async fn two_secrets_are_joined_unless_they_contradict_each_other() {
    let (certs, other) = (TestCerts::new(), TestCerts::new());
    let (cluster, pair) = start_with_tls(&certs).await;
    let other_pair = other.issue("client", &["127.0.0.1"], 2099);
    let laptop = Laptop::for_cluster(&cluster);
    laptop.write_secret(
        "ca",
        &[("ca.crt", &certs.ca()), ("server.pem", &pair.cert), ("server-key.pem", &pair.key)],
    );
    laptop.write_secret("root", &[("tls.crt", &pair.cert), ("tls.key", &pair.key)]);
    laptop.write_secret("other-ca", &[("ca.crt", &other.ca())]);
    laptop.write_secret("other-root", &[("tls.crt", &other_pair.cert), ("tls.key", &other_pair.key)]);
    for (line, code, text) in [
        ("status --secret ca --secret root", 0, "1 of 1 members healthy"),
        ("--secret root --secret ca --secret ca status", 0, "1 of 1 members healthy"),
        ("get no-such-key --secret ca --secret root", 1, "--secret=ca --secret=root"),
        ("status --secret ca --secret other-ca", 2, "secret/ca/ca.crt and secret/other-ca/ca.crt"),
        ("status --secret root --secret other-root", 2, "secret/root/tls.crt and secret/other-root/tls.crt"),
        ("--secret ca status --secret=root", 2, "before and after the command"),
    ] {
        laptop.expect(&format!("plugin {line}"), code, &[text]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failure_of_kubectl_is_not_a_failure_of_etcd() {
    let mut cluster = TestCluster::new().await;
    let laptop = Laptop::for_cluster(&cluster);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let pod = |index: usize| format!("etcd-m{}", index + 1);
    for index in (0..3).filter(|index| *index != leader) {
        laptop.write(&format!("error-{}", pod(index)), REFUSED);
    }
    // The leader has to connect to both followers first.
    wait_for("two members out of reach", || {
        let output = laptop.expect("plugin status", 0, &[]);
        assert!(!output.contains("QUORUM"), "{output}");
        (output.matches("not visible").count() == 2 && !output.contains("DEGRADED")).then_some(())
    });

    // The leader knows more than kubectl.
    cluster.kill(follower);
    wait_for("the dead member", || {
        laptop.try_run("plugin status").1.contains("no other member is connected to it").then_some(())
    });

    laptop.write(&format!("error-{}", pod(leader)), REFUSED);
    laptop.expect("plugin status", 4, &["the state of etcd is unknown: the API server refuses connections"]);
    laptop.expect("plugin health", 3, &["the state of etcd is unknown"]);
    laptop.expect("plugin diagnose --for 0s", 3, &["run etcdtop as root"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn member_without_a_pod_keeps_its_row_and_is_never_dialled_directly() {
    let cluster = TestCluster::shared().await;
    let laptop = Laptop::for_cluster(cluster);
    let name = format!("m{}", cluster.follower() + 1);
    laptop.write(
        &format!("error-etcd-{name}"),
        "error: unable to forward port because pod is not running. Current status=Pending",
    );
    // Its advertised URL would work from here.
    let output = laptop.expect("plugin status", 0, &[&format!("{name} not reachable from this host")]);
    assert_eq!(output.lines().filter(|line| line.contains(" pod/etcd-m")).count(), 3, "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_warns_about_the_member_of_the_api_server_and_prints_commands_for_kubectl() {
    let laptop = Laptop::for_cluster(TestCluster::shared().await);
    let plan = |member: &str| {
        laptop.try_run(&format!("KUBECONFIG=/k plugin defrag --member {member} --dry-run -o json")).1
    };
    let (m1, m2) = (plan("m1"), plan("m2"));
    assert!(m1.contains("can interrupt etcdtop's connection: your API server uses m1"), "{m1}");
    assert!(!m2.contains("can interrupt"), "{m2}");
    let etcdctl = format!(
        "kubectl --kubeconfig=/k --context={CONTEXT} --namespace=kube-system exec etcd-m2 -c etcd -- etcdctl"
    );
    assert!(m2.contains(&etcdctl), "{m2}");
    let (_, advice) = laptop.try_run("plugin -l app=etcd get no-such-key");
    assert!(
        advice.contains(&format!(
            "kubectl etcdtop --context={CONTEXT} --selector=app=etcd --namespace=default "
        )),
        "{advice}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn name_that_every_kubeadm_cluster_has_confirms_no_plan() {
    let line = format!("plugin compact --keep 0 --confirm {CONTEXT}");
    let single = TestCluster::start(SandboxOptions { members: 1, ..SandboxOptions::default() }).await;
    single.etcdctl(&["put", "a", "b"]);
    let laptop = Laptop::for_cluster(&single);
    assert!(laptop.try_run(&line).1.contains(&format!("is not \"{}\"", single.short_name())));
    laptop.expect(&line.replace(CONTEXT, &single.short_name()), 0, &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn advice_for_a_stateful_set_does_not_lead_to_the_control_plane() {
    let laptop = Laptop::for_stateful_set(TestCluster::shared().await);
    let line = "plugin -n db -l app=etcd member replace m2 --dry-run";
    let plan = laptop.try_run(line).1;
    assert!(plan.contains("--namespace=db delete pod m2"), "{plan}");
    assert!(!plan.contains("/etc/kubernetes") && !plan.contains("systemctl"), "{plan}");
}

/// A hung API server keeps the connections open, and each new kubectl waits.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn hung_member_is_out_of_reach_until_the_api_server_responds() {
    let cluster = TestCluster::start(SandboxOptions { members: 1, ..SandboxOptions::default() }).await;
    let laptop = Laptop::for_cluster(&cluster);
    let terminal = laptop.open(&[]);
    terminal.wait("m1 ★");
    laptop.write("api-server-hung", "");
    cluster.suspend(0).unwrap();
    terminal.wait_words("the state of etcd is unknown: kubectl timed out");
    std::fs::remove_file(laptop.home().join("api-server-hung")).unwrap();
    terminal.wait("✖ timeout");
    cluster.resume(0).unwrap();
    terminal.wait("m1 ★");
}
