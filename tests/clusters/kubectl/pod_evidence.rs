//! The state and the log of a pod explain why its member is down.

use serde_json::{Value, json};

use super::Laptop;
use crate::common::wait_for;
use crate::support::cluster::TestCluster;

const DIAGNOSE: &str = "plugin -n db -l app=etcd diagnose --for 0s -o json";
const LOST_DATA: &str = r#"{"level":"fatal","ts":"2026-01-02T03:04:05.1Z","msg":"discovery failed","error":"member 1 has already been bootstrapped"}"#;

fn stop_pod(laptop: &Laptop, name: &str, status: &Value) {
    let spec = json!({"nodeName": "acme-node", "containers": [{"name": "etcd"}]});
    laptop.write(&format!("error-{name}"), "error: unable to forward port because pod is not running");
    laptop.write(&format!("pod-{name}.json"), &json!({"spec": spec, "status": status}).to_string());
}

fn after_exit(reason: &str, state: &Value) -> Value {
    let last = json!({"terminated": {"exitCode": 1, "reason": reason}});
    json!({"containerStatuses": [{"name": "etcd", "restartCount": 7, "state": state, "lastState": last}]})
}

fn waiting(reason: &str) -> Value {
    json!({"waiting": {"reason": reason}})
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn pod_that_lost_its_data_is_replaced_while_the_others_have_a_quorum() {
    let mut cluster = TestCluster::new().await;
    let laptop = Laptop::for_stateful_set(&cluster);
    laptop.try_run(DIAGNOSE);
    assert!(!laptop.read("calls").contains(" get events"));
    let follower = cluster.follower();
    let name = format!("m{}", follower + 1);
    cluster.kill(follower);
    stop_pod(&laptop, &name, &after_exit("Error", &waiting("CrashLoopBackOff")));
    laptop.write("pod-log", LOST_DATA);
    let replace = format!("member replace {name}");
    wait_for("the repair", || laptop.try_run(DIAGNOSE).1.contains(&replace).then_some(()));
    laptop.expect(DIAGNOSE, 2, &["its log says: member 1 has already been bootstrapped", "restarts: 7"]);
    laptop.open(&["-n", "db", "-l", "app=etcd"]).wait_words("etcd does not start");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_state_of_a_pod_has_a_cause_when_all_pods_are_down() {
    let laptop = Laptop::for_stateful_set(TestCluster::shared().await);
    let expect = |texts: &[&str]| {
        let (code, output) = laptop.try_run(DIAGNOSE);
        assert!(code != 0 && texts.iter().all(|text| output.contains(text)), "{texts:?}: {output}");
        assert!(!output.contains("member replace"), "{output}");
    };
    let no_node = json!({"type": "PodScheduled", "status": "False", "message": "Insufficient cpu"});
    stop_pod(&laptop, "m1", &json!({"conditions": [no_node]}));
    stop_pod(&laptop, "m2", &after_exit("OOMKilled", &waiting("CrashLoopBackOff")));
    stop_pod(&laptop, "m3", &after_exit("Error", &waiting("ImagePullBackOff")));
    expect(&["unschedulable (Insufficient cpu)", "OOM-killed", "cannot pull the image"]);

    let running = json!({"running": {"startedAt": "2999-01-01T00:00:00Z"}});
    laptop.write("events.json", r#"{"items": [{"reason": "FailedMount", "message": "no disk"}]}"#);
    laptop.write("pod-log-previous", LOST_DATA);
    laptop.write("error-no-pod", r#"Error from server (NotFound): pods "m1" not found"#);
    std::fs::remove_file(laptop.home().join("pod-m1.json")).unwrap();
    stop_pod(&laptop, "m2", &after_exit("Error", &waiting("ContainerCreating")));
    stop_pod(&laptop, "m3", &after_exit("Error", &running));
    expect(&["it does not exist", "Last event: FailedMount: no disk", "bootstrapped", "keep all volumes"]);

    laptop.write(
        "error-logs",
        r#"Error from server (Forbidden): pods "m3" is forbidden: User "bob" cannot get resource "pods/log" in API group """#,
    );
    expect(&["has exited with code 1 (Error)", "pods/log"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn log_of_a_healthy_pod_is_judged_or_named_as_not_checked() {
    let laptop = Laptop::for_stateful_set(TestCluster::shared().await);
    let expect = |texts: &[&str]| {
        let (_, output) =
            laptop.try_run("plugin -n db -l app=etcd diagnose --for 0s --explain --command-timeout 60s");
        assert!(texts.iter().all(|text| output.contains(text)), "{texts:?}: {output}");
    };
    expect(&["not read  log of m1, m2, m3", "--all-containers | kubectl etcdtop diagnose --log -"]);

    let line = |(seconds, message)| {
        let at = jiff::Timestamp::now() - std::time::Duration::from_secs(seconds);
        format!("{at} {}\n", json!({"level": "info", "ts": at, "msg": message, "took": "7s"}))
    };
    let (start, ready) = ("Running: ", "ready to serve client requests");
    laptop.write(
        "pod-log-previous",
        &[(150, start), (149, ready), (50, "received signal; shutting down")].map(line).concat(),
    );
    laptop.write("pod-log", &[(10, start), (9, ready), (1, "slow fdatasync")].map(line).concat());
    laptop
        .write("events.json", r#"{"items": [{"reason": "Unhealthy", "message": "Liveness probe failed"}]}"#);
    let status = after_exit("Completed", &json!({"running": {"startedAt": "2020-01-01T00:00:00Z"}}));
    laptop.write(
        "pod-m1.json",
        &json!({"spec": {"containers": [{"name": "etcd"}]}, "status": status}).to_string(),
    );
    expect(&[
        "m1's disk is slow",
        "m1 is stopped by a signal repeatedly (restarts: 7",
        "Liveness probe failed",
    ]);
}
