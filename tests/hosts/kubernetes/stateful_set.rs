//! Repairs a member of a `StatefulSet` with the printed steps.

use serde_json::json;

use crate::host::Host;
use crate::incidents::{Diagnosis, join};
use crate::wait_for;

pub(super) fn check_lost_data(nodes: &[Host], laptop: &Host) {
    let etcdctl = "/opt/etcdctl --endpoints 127.0.0.1:4379";
    let others =
        "kubectl -n db get pods --field-selector spec.nodeName!=cp3 -o jsonpath='{.items[*].metadata.uid}'";
    nodes[0].run(&format!("{etcdctl} put key kept"));
    let before = laptop.run(others);
    // The first repair leaves the state `existing`. Then an empty member writes a WAL with its old id before it exits.
    for quote in ["has already been bootstrapped", "is out of range"] {
        nodes[2].run("rm -r /var/lib/store/*; pkill -KILL -f '^etcd --name=on-cp3'");
        let diagnosis = wait_for(quote, || {
            let run = laptop.try_run("kubectl etcdtop -n db diagnose --for 0s -o json");
            run.out.contains(quote).then(|| Diagnosis::new(run.json())).ok_or(run.to_string())
        });
        let diagnosis = diagnosis.expect(quote, "replace it");
        join(laptop, &diagnosis.command, |plan| {
            let is_command = |line: &&str| {
                (line.starts_with("kubectl --") || line.starts_with("echo ")) && !line.contains("etcdctl")
            };
            let commands: Vec<_> = plan.lines().map(str::trim).filter(is_command).collect();
            assert!(commands.len() >= 5, "{plan}");
            for command in commands {
                laptop.run(&format!("export KUBE_EDITOR='sed -i s/state=new/state=existing/'; {command}"));
            }
        });
        assert_eq!(nodes[2].run(&format!("{etcdctl} get key --print-value-only")), "kept");
        nodes[2].run("ls -d /var/lib/store/member.old-*");
    }
    assert_eq!(laptop.run(others), before);
}

pub(super) fn check_lost_quorum(nodes: &[Host], laptop: &Host) {
    let etcdctl = "/opt/etcdctl --endpoints 127.0.0.1:4379";
    let etcdtop = "kubectl etcdtop -n db";
    nodes[0].run(&format!("{etcdctl} put key kept"));
    for node in nodes {
        node.run(&format!("{etcdctl} get key"));
    }
    laptop.run("kubectl -n db scale statefulset store --replicas=1");
    laptop.run("kubectl -n db wait --for=delete pod/store-1 pod/store-2 --timeout=5m");
    let report = wait_for("the advice", || {
        let run = laptop.try_run(&format!("{etcdtop} diagnose --for 0s -o json"));
        if run.out.contains("make a new cluster") { Ok(run.json()) } else { Err(run.to_string()) }
    });
    let mut findings = report["findings"].as_array().unwrap().iter();
    let advice = findings.find(|finding| finding["next"].to_string().contains("make a new cluster"));
    let mut steps = advice.unwrap()["steps"].as_array().unwrap().iter();
    let save = steps.find(|step| step["text"].to_string().contains("save its data"));
    // Without a leader, the file is saved, but does not count as a backup.
    laptop.try_run(&format!("{} /root/store.db", save.unwrap()["command"].as_str().unwrap())).expect_code(1);

    let restore = format!("{etcdtop} snapshot restore /root/store.db");
    laptop.run(&format!("({restore} --confirm store; echo $? >done) </dev/null >restore.log 2>&1 &"));
    wait_for("the steps", || {
        laptop.try_run("grep 'waiting  for the new' restore.log || ! cat restore.log").into_result()
    });
    laptop.run(&laptop.run("grep 'scale statefulset' restore.log"));
    laptop.run("kubectl -n db wait --for=delete pod/store-0 --timeout=5m");
    for node in nodes {
        laptop.copy_to(node, "/root/store.db");
        // The volume is a directory of the node.
        node.run("mv /root/store.db /var/lib/store/snapshot.db");
        let restore_line = laptop.run(&format!("grep -e '--name=on-{} ' restore.log", node.name));
        run_in_pod(laptop, node, &restore_line, &laptop.run("grep 'cd /data' restore.log"));
    }
    laptop.run("kubectl -n db scale statefulset store --replicas=3");
    let code = wait_for("the end", || laptop.try_run("grep . done").into_result());
    assert_eq!(code, "0", "{}", laptop.run("cat restore.log"));
    for node in nodes {
        wait_for("the key", || node.try_run(&format!("{etcdctl} get key | grep kept")).into_result());
    }
}

/// Runs two printed lines in a pod with the volume of this node. The image of etcd has no shell.
fn run_in_pod(laptop: &Host, node: &Host, etcdutl: &str, script: &str) {
    let image = laptop.run("kubectl -n db get statefulset store -o jsonpath='{..image}'");
    let mounts = json!([{"name": "data", "mountPath": "/data"}]);
    let etcdutl = shell_words::split(etcdutl).unwrap();
    let pod = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "restore"},
        "spec": {
            "nodeName": node.name,
            "hostNetwork": true,
            "restartPolicy": "Never",
            "volumes": [{"name": "data", "hostPath": {"path": "/var/lib/store"}}],
            "initContainers": [{"name": "etcdutl", "image": image, "volumeMounts": mounts, "command": etcdutl}],
            "containers": [
                {"name": "shell", "image": "busybox:1.37", "volumeMounts": mounts, "command": ["sh", "-c", script]},
            ],
        },
    });
    laptop.write("/root/pod.json", pod.to_string());
    laptop.run(
        "kubectl -n db create -f pod.json
         kubectl -n db wait --for=jsonpath='{.status.phase}'=Succeeded pod/restore --timeout=5m
         kubectl -n db delete pod restore",
    );
}
