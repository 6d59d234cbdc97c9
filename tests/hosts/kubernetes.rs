//! etcdtop on a kubeadm control plane. `make test-kubernetes` runs these tests.

mod certificates;
mod laptop;
mod liveness;
mod namespace;
mod prometheus;
mod stateful_set;
mod writers;

use serde_json::Value;

use crate::host::Host;
use crate::incidents::{Diagnosis, damage_wal, diagnose, join};
use crate::kubeadm::{ControlPlane, kubectl, wait_until_ready};
use crate::{column, wait_for};

const MIB: u64 = 1 << 20;

#[test]
#[ignore = "make test-kubernetes: Kubernetes"]
fn one_node_is_detected_and_has_only_notes_at_rest() {
    check_detection_at_rest(&ControlPlane::start(1).nodes);
}

#[test]
#[ignore = "make test-kubernetes: Kubernetes"]
fn three_nodes_have_only_notes_after_the_join_and_after_an_upgrade() {
    let control_plane = ControlPlane::start(3);
    check_detection_at_rest(&control_plane.nodes);
    control_plane.upgrade();
    check_detection_at_rest(&control_plane.nodes);
}

#[test]
#[ignore = "make test-kubernetes: Kubernetes"]
fn cron_jobs_do_their_work_on_one_node() {
    check_cron_jobs(&ControlPlane::start(1).nodes);
}

#[test]
#[ignore = "make test-kubernetes: Kubernetes"]
fn cron_jobs_do_their_work_on_three_nodes() {
    check_cron_jobs(&ControlPlane::start(3).nodes);
}

#[test]
#[ignore = "make test-kubernetes: Kubernetes"]
fn restore_of_one_node_brings_back_the_old_objects() {
    check_restore(&ControlPlane::start(1).nodes);
}

#[test]
#[ignore = "make test-kubernetes: Kubernetes"]
fn restore_of_three_nodes_brings_back_the_old_objects() {
    check_restore(&ControlPlane::start(3).nodes);
}

#[test]
#[ignore = "make test-kubernetes: Kubernetes"]
fn kubeconfig_is_enough_on_a_laptop() {
    let control_plane = ControlPlane::start(3);
    let (nodes, laptop) = (&control_plane.nodes, &control_plane.start_laptop());
    laptop::check_operations(nodes, laptop);
    laptop::check_rights_and_secret(nodes, laptop);
    laptop::check_stateful_set(nodes, laptop);
    laptop::check_outages(nodes, laptop);
}

#[test]
#[ignore = "make test-kubernetes: Kubernetes"]
fn stateful_set_is_repaired_as_printed_after_a_lost_quorum_and_after_lost_data() {
    let control_plane = ControlPlane::start(3);
    let (nodes, laptop) = (&control_plane.nodes, &control_plane.start_laptop());
    laptop::start_stateful_set(nodes);
    stateful_set::check_lost_quorum(nodes, laptop);
    stateful_set::check_lost_data(nodes, laptop);
}

#[test]
#[ignore = "make test-kubernetes: Kubernetes"]
fn real_clients_are_named_only_on_evidence() {
    writers::check_writers(&ControlPlane::start(3).nodes);
}

#[test]
#[ignore = "make test-kubernetes: Kubernetes"]
fn deleted_namespace_comes_back_with_its_data() {
    namespace::check_deleted_namespace(&ControlPlane::start(3).nodes);
}

#[test]
#[ignore = "make test-kubernetes: Kubernetes"]
fn prometheus_scrapes_each_member_and_keeps_a_stopped_one() {
    prometheus::check_scrape(&ControlPlane::start(3).nodes);
}

/// Follows the comment in `assets/kubernetes/secret/kustomization.yaml`.
#[test]
#[ignore = "make test-kubernetes: Kubernetes"]
fn cron_job_without_root_saves_a_snapshot_in_its_volume() {
    let control_plane = ControlPlane::start(1);
    let node = &control_plane.nodes[0];
    // These pods are meant for a worker, and the cluster has none.
    node.run("kubectl taint node cp1 node-role.kubernetes.io/control-plane-");
    node.run("mkdir /var/lib/volume; kubectl apply -f /opt/kubeadm/local-volume.yaml");
    node.run(&format!(
        "cp -r assets/kubernetes edited
         sed -i 's|ETCDTOP_ENDPOINTS=.*|ETCDTOP_ENDPOINTS=https://{}:2379|' edited/secret/kustomization.yaml
         kubectl apply -k edited/secret
         cd /etc/kubernetes/pki/etcd
         kubectl -n etcdtop create secret generic etcdtop-certificates --from-file=ca.crt \
           --from-file=client.crt=healthcheck-client.crt --from-file=client.key=healthcheck-client.key",
        node.address
    ));

    let saved = run_cron_job(&control_plane.nodes, "snapshot").last_json();
    let file = format!("/var/lib/volume/snapshots/{}", saved["file"].as_str().unwrap());
    node.run(&format!("etcdtop snapshot verify {file}"));
    assert_eq!(node.run(&format!("stat -c %u {file}")), "65532");
}

#[test]
#[ignore = "make test-kubernetes: Kubernetes"]
fn expired_certificate_and_damaged_wal_are_repaired_as_printed() {
    let control_plane = ControlPlane::start(1);
    let node = &control_plane.nodes[0];
    node.run("kubectl create namespace shop");

    node.run(
        "cd /etc/kubernetes/pki
         OPENSSL_CONF=/dev/null openssl req -new -key apiserver-etcd-client.key -subj /CN=kube-apiserver-etcd-client |
           openssl x509 -req -CA etcd/ca.crt -CAkey etcd/ca.key -days -1 -out apiserver-etcd-client.crt \
             -extfile <(echo extendedKeyUsage=clientAuth)",
    );
    let found = diagnose(node).expect("/etc/kubernetes/pki/apiserver-etcd-client.crt", "kubeadm certs renew");
    node.run(text_after(&found.next, "renew the certificate (").trim_end_matches(')'));
    node.run("etcdtop diagnose --for 0s");

    node.run(&format!("{}; pkill -x etcd", damage_wal("/registry/namespaces/shop")));
    wait_for("a failed start", || {
        node.try_run("grep -r -E '\"level\":\"(fatal|panic)' /var/log/pods/*_etcd-*").into_result()
    });
    let found = diagnose(node).expect("cp1 does not start: its WAL is damaged", "from the db of this host");
    assert!(found.report.to_string().contains("restarts: "), "{:#}", found.report);
    node.run(&format!("{} --confirm cp1; systemctl restart kubelet", found.command));
    wait_until_ready(node);
    node.run("kubectl -n shop create configmap proof; etcdtop diagnose --for 0s");

    // The data directory is renamed, and the kubelet starts etcd with a new one.
    node.run("pkill -STOP -x etcd; mv /var/lib/etcd /var/lib/etcd.old; install -d -m 700 /var/lib/etcd; pkill -KILL -x etcd");
    let found = wait_for_diagnosis(node, "the revision fell").expect("", "move its data back");
    stop_as_printed(node, &found);
    node.run(&found.command_of("move its data back"));
    // etcdutl must come from the image in the moved manifest.
    node.run("etcdtop recover quorum --dry-run");
    node.run(text_after(&diagnose(node).next, "start etcd (").trim_end_matches(')'));
    node.run("pkill -KILL -x kube-apiserver || true");
    wait_until_ready(node);
    node.run("kubectl -n shop get configmap proof");
}

#[test]
#[ignore = "make test-kubernetes: Kubernetes"]
fn members_of_three_nodes_are_repaired_as_printed() {
    let control_plane = ControlPlane::start(3);
    let [cp1, _, cp3] = control_plane.nodes.as_slice() else { unreachable!() };
    cp1.run("kubectl create namespace shop; etcdtop status");
    cp3.run("etcdtop status");

    // etcd#15949
    for file in ["/etc/kubernetes/pki/etcd/peer.crt", "/etc/kubernetes/pki/etcd/peer.key"] {
        cp1.copy_to(cp3, file);
    }
    cp3.run("pkill -x etcd");
    let found = wait_for_diagnosis(cp3, "peer.crt lacks its address");
    let manual = found.command_of(&format!("with {} as a subject alternative name", cp3.address));
    assert!(manual.ends_with("/kubeadm-init-phase/#cmd-phase-certs"), "{manual}");
    cp3.run("mv /etc/kubernetes/pki/etcd/peer.* .; kubeadm init phase certs etcd-peer");
    wait_until_ready(cp3);

    cp3.run(
        "pkill -STOP -x etcd; dd if=/dev/zero of=/var/lib/etcd/member/snap/db bs=4096 count=2 conv=notrunc
         pkill -KILL -x etcd",
    );
    replace_as_printed(cp3, &wait_for_diagnosis(cp3, "its db is damaged"));

    // etcd#12227: the first member has only itself in --initial-cluster. A new leader would send it a snapshot, but the old one does not.
    cp1.run(
        "etcdtop move-leader cp2 --yes; pkill -STOP -x etcd; rm -r /var/lib/etcd/member; pkill -KILL -x etcd",
    );
    let found = wait_for_diagnosis(cp1, "its data is older than the cluster remembers");
    let refused = cp1.try_run(&format!("{} --dry-run", found.command)).expect_code(3);
    assert!(refused.err.contains("the kubelet starts cp1 again"), "{refused}");
    replace_as_printed(cp1, &found);
    for node in &control_plane.nodes {
        node.run(&kubectl(node, &format!("-n shop create configmap {}", node.name)));
    }
}

#[test]
#[ignore = "make test-kubernetes: Kubernetes"]
fn quorum_of_three_nodes_is_recovered_and_the_others_join_as_printed() {
    let control_plane = ControlPlane::start(3);
    let (cp1, others) = control_plane.nodes.split_first().unwrap();
    cp1.run("kubectl create namespace shop; etcdtop status");
    for node in others {
        node.run("mv /etc/kubernetes/manifests/etcd.yaml /etc/kubernetes/");
        wait_for("etcd to stop", || node.try_run("! pgrep -x etcd").into_result());
    }
    wait_for_diagnosis(cp1, "quorum lost");
    let plan = cp1.run("etcdtop recover quorum --dry-run 2>&1");
    assert!(plan.split_whitespace().count() <= 150, "{plan}");
    let result = cp1.run("etcdtop recover quorum --confirm cp1 2>&1");
    println!("{result}");
    cp1.run("systemctl restart kubelet");
    wait_until_ready(cp1);
    for node in others {
        let command = result.lines().find(|line| line.contains(&format!("member add {} ", node.name)));
        join_as_printed(cp1, node, command.unwrap_or_else(|| panic!("{result}")));
    }
    for node in &control_plane.nodes {
        node.run(&kubectl(node, &format!("-n shop create configmap {}", node.name)));
    }
}

/// The kubelet decides when a pod starts again.
fn wait_for_diagnosis(node: &Host, line: &str) -> Diagnosis {
    wait_for(line, || {
        let found = Diagnosis::new(node.try_run("etcdtop diagnose --for 0s -o json").json());
        if found.line.contains(line) { Ok(found) } else { Err(format!("{:#}", found.report)) }
    })
}

fn stop_as_printed(node: &Host, found: &Diagnosis) {
    node.run(text_after(&found.next, "stop etcd (").split(')').next().unwrap());
    wait_for("etcd to stop", || node.try_run("! pgrep -x etcd").into_result());
}

fn replace_as_printed(node: &Host, found: &Diagnosis) {
    stop_as_printed(node, found);
    join_as_printed(node, node, &found.command);
}

/// `runner` runs the command. The manifest of `node` must be moved aside.
fn join_as_printed(runner: &Host, node: &Host, command: &str) {
    join(runner, command, |plan| {
        for flag in plan.lines().map(str::trim).filter(|line| line.starts_with("--")) {
            let (name, flag) = (flag.split('=').next().unwrap(), flag.replace('\'', ""));
            node.run(&format!(
                r"sed -i -e '/- {name}=/d' -e '/^    - etcd$/a\    - {flag}' /etc/kubernetes/etcd.yaml"
            ));
        }
        node.run("rm -rf /var/lib/etcd/member; mv /etc/kubernetes/etcd.yaml /etc/kubernetes/manifests/");
    });
    // The API server keeps what it has read from the wrong data.
    node.run("pkill -KILL -x kube-apiserver || true");
    wait_until_ready(node);
}

fn check_detection_at_rest(nodes: &[Host]) {
    let names: Vec<_> = nodes.iter().map(|node| node.name.as_str()).collect();
    for node in nodes {
        let status = node.try_run("etcdtop status -o json").expect_code(0).json();
        assert_eq!(column(&status["members"], "name"), names);
        assert_eq!(status["members_ok"], nodes.len(), "{status:#}");

        // Exit code 0 means that no finding is above a note. Some rules need 10 s before they report.
        let report = node.try_run("etcdtop diagnose --for 15s --explain -o json").expect_code(0).json();
        assert_eq!(report["verdict"], "healthy", "{report:#}");
        assert_eq!(report["measured"], true, "{report:#}");
        assert!(!column(&report["findings"], "name").contains(&"metrics_missing"), "{report:#}");
        let local = crate::local_hosts(&report);
        assert_eq!(column(&local, "member"), [&node.name], "{report:#}");
        assert_eq!(local[0]["data_dir"], "/var/lib/etcd");
        assert!(local[0]["log_warnings"].is_array(), "the pod log was not found: {report:#}");
    }
}

fn check_cron_jobs(nodes: &[Host]) {
    let first = &nodes[0];
    first.run("kubectl apply -k assets/kubernetes/base");

    let diagnose = run_cron_job(nodes, "diagnose");
    assert!(diagnose.log.contains("HEALTHY"), "{}", diagnose.log);

    for (name, verified) in [("snapshot", "full"), ("drill", "drill")] {
        let job = run_cron_job(nodes, name);
        let saved = job.last_json();
        assert_eq!(saved["verified"], verified, "{saved:#}");
        // The snapshot is on the node of the job, and contains the objects of this cluster.
        let file = format!("/var/lib/etcdtop/snapshots/{}", saved["file"].as_str().unwrap());
        job.node.run(&format!("etcdtop snapshot verify {file}"));
        job.node.run(&format!("etcdtop snapshot get {file} /registry/namespaces/etcdtop"));
    }

    // The rule of the job asks for a fragmented db above 200 MiB.
    fragment(first);
    let defrag = run_cron_job(nodes, "defrag");
    assert_eq!(defrag.last_json()["result"], "done", "{}", defrag.log);
    defrag.node.run("test -s /var/lib/etcdtop/defrag.prom");
    for node in nodes {
        let size: u64 = node.run("stat -c %s /var/lib/etcd/member/snap/db").parse().unwrap();
        assert!(size < 50 * MIB, "{} still has {size} bytes: {}", node.name, defrag.log);
    }
}

/// Follows `docs/runbooks/restore.md`, and the commands that etcdtop prints.
fn check_restore(nodes: &[Host]) {
    let (first, others) = nodes.split_first().unwrap();
    first.run(
        "kubectl create namespace shop
         kubectl -n shop create configmap changed --from-literal state=old
         kubectl -n shop create secret generic deleted --from-literal password=old",
    );
    // The snapshot can come from any member, so each one must have applied these writes.
    for node in nodes {
        node.run(&kubectl(node, "-n shop get secret deleted"));
    }
    let saved = first.try_run("etcdtop snapshot save /var/backups/etcd/ -o json").expect_code(0).json();
    let file = format!("/var/backups/etcd/{}", saved["file"].as_str().unwrap());
    first.run(
        r#"kubectl -n shop patch configmap changed --patch '{"data": {"state": "new"}}'
           kubectl -n shop delete secret deleted
           kubectl -n shop create configmap added"#,
    );

    // A user types the name of the member. Without a terminal, --confirm does that.
    let printed =
        first.run(&format!("etcdtop snapshot restore {file} --static-pods --confirm {}", first.name));
    for node in others {
        first.copy_to(node, &file);
        let command = printed.lines().find(|line| line.contains(&format!("--name={} ", node.name)));
        node.run(&format!("{} --confirm {}", command.unwrap_or_else(|| panic!("{printed}")), node.name));
    }
    for node in nodes {
        wait_until_ready(node);
    }
    let proof = first.try_run("etcdtop diagnose --for 0s").out;
    assert!(proof.contains("runs with the restored data"), "{proof}");
    let status = first.try_run("etcdtop status -o json").json();
    assert_eq!(status["members_ok"], nodes.len(), "{status:#}");
    assert_ne!(status["cluster_id"], saved["cluster_id"]);
    assert!(status["revision"].as_u64().unwrap() > 1_000_000_000_000, "the revision is raised: {status:#}");
    assert!(printed.contains("Restart every kubelet"), "{printed}");
    for node in nodes {
        node.run("systemctl restart kubelet");
    }

    for node in nodes {
        let get = |arguments: &str| node.run(&kubectl(node, &format!("-n shop get {arguments}")));
        assert_eq!(get("configmap changed -o jsonpath={.data.state}"), "old");
        assert_eq!(get("secret deleted -o jsonpath={.data.password} | base64 -d"), "old");
        assert_eq!(get("configmap added --ignore-not-found"), "");
    }
    // A new job needs controller-manager, scheduler and kubelet, so they all work with the restored data.
    first.run("kubectl apply -k assets/kubernetes/base");
    assert_eq!(run_cron_job(nodes, "snapshot").last_json()["cluster_id"], status["cluster_id"]);
}

#[track_caller]
fn text_after<'a>(text: &'a str, start: &str) -> &'a str {
    text.split_once(start).unwrap_or_else(|| panic!("{start:?} is not in:\n{text}")).1
}

/// Makes 220 MiB of the database of each member reclaimable.
fn fragment(node: &Host) {
    node.run(&format!("/opt/kubeadm/fragment.sh 220 {MIB}"));
    // etcd counts the free pages only after later commits, which the API server causes.
    wait_for("reclaimable space on each member", || {
        let status = node.try_run("etcdtop status -o json").json();
        let is_fragmented = |member: &Value| {
            let sizes = member["db_size"].as_u64().zip(member["db_size_in_use"].as_u64());
            sizes.is_some_and(|(size, in_use)| size > in_use + 210 * MIB)
        };
        status["members"]
            .as_array()
            .unwrap()
            .iter()
            .all(is_fragmented)
            .then_some(())
            .ok_or(status.to_string())
    });
}

struct FinishedJob<'a> {
    node: &'a Host,
    log: String,
}

impl FinishedJob<'_> {
    /// The log mixes standard output and standard error. The result is its last line of JSON.
    fn last_json(&self) -> Value {
        let mut documents = self.log.lines().filter_map(|line| serde_json::from_str(line).ok());
        documents.next_back().unwrap_or_else(|| panic!("the log has no JSON:\n{}", self.log))
    }
}

/// Runs the job of a `CronJob` once, as `docs/guides/automation.md` says. The job must succeed.
fn run_cron_job<'a>(nodes: &'a [Host], name: &str) -> FinishedJob<'a> {
    let first = &nodes[0];
    first.run(&format!("kubectl -n etcdtop create job --from=cronjob/etcdtop-{name} {name}"));
    let pod = wait_for(&format!("the end of the job {name}"), || {
        let pods = first.try_run(&format!("kubectl -n etcdtop get pods -l job-name={name} -o json"));
        let pods: Value = serde_json::from_str(&pods.into_result()?).unwrap();
        let pod = &pods["items"][0];
        match pod["status"]["phase"].as_str() {
            Some("Succeeded" | "Failed") => Ok(pod.clone()),
            _ => Err(format!("the status of its pod is {:#}", pod["status"])),
        }
    });
    let log = first.run(&format!("kubectl -n etcdtop logs job/{name}"));
    assert_eq!(pod["status"]["phase"], "Succeeded", "{log}\n{:#}", pod["status"]);
    FinishedJob { node: nodes.iter().find(|node| pod["spec"]["nodeName"] == node.name).unwrap(), log }
}
