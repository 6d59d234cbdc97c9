//! `etcdtop writers` while real clients write through the API server.

use serde_json::Value;

use crate::host::Host;
use crate::wait_for;

/// Arguments: the number of seconds between rounds, then manager, path and body of each patch. `N` in a body is the number of
/// the round, and `BIG` is 900 KB. kubectl is too slow for 25 requests a second.
const CLIENT: &str = r#"
import http.client, itertools, ssl, sys, time
tls = ssl._create_unverified_context()
tls.load_cert_chain("/root/writers.pem")
server = http.client.HTTPSConnection("127.0.0.1", 6443, context=tls)
for round in itertools.count():
    for manager, path, body in zip(*[iter(sys.argv[2:])] * 3):
        body = body.replace("N", str(round)).replace("BIG", "x" * 900_000)
        server.request("PATCH", f"{path}?fieldManager={manager}", body, {"Content-Type": "application/merge-patch+json"})
        server.getresponse().read()
    time.sleep(float(sys.argv[1]))
"#;

/// The Deployments are paused, so that they get no pods. Only `web` has an owner of its replicas.
/// The API server never adds `managedFields` to an object that was created without any field.
const SETUP: &str = r#"
    for part in certificate key; do
      kubectl config view --raw -o jsonpath="{.users[0].user.client-$part-data}" | base64 -d
    done >writers.pem
    kubectl create namespace writers
    deployment() {
      kubectl create deployment $1 --image=pause:test --dry-run=client -o json | jq ".spec.paused = true | $2"
    }
    deployment web . | kubectl -n writers create --field-manager=helm -f -
    deployment bare 'del(.spec.replicas)' | kubectl -n writers apply --server-side --field-manager=helm -f -
    for object in "configmap large" "configmap shared" "secret generic token"; do
      kubectl -n writers create $object --from-literal=a=first --field-manager=helm
    done"#;

/// Argument: the id of a member. A real quota of 2 GiB would take minutes to fill.
const RAISE_NOSPACE: &str = r#"
import json, ssl, sys, urllib.request
tls = ssl._create_unverified_context()
tls.load_cert_chain("/etc/kubernetes/pki/etcd/healthcheck-client.crt", "/etc/kubernetes/pki/etcd/healthcheck-client.key")
body = json.dumps({"action": "ACTIVATE", "memberID": str(int(sys.argv[1], 16)), "alarm": "NOSPACE"})
urllib.request.urlopen("https://127.0.0.1:2379/v3/maintenance/alarm", body.encode(), context=tls)
"#;

const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/writers/deployments";
const CORE: &str = "/api/v1/namespaces/writers";

pub(super) fn check_writers(nodes: &[Host]) {
    let node = &nodes[0];
    node.write("/root/writers.py", CLIENT);
    node.run(SETUP);

    // The controller manager writes the status after each of these patches, so no writer may have more than half.
    let scale = |name| format!(r#"0.02 scaler {DEPLOYMENTS}/{name}/scale '{{"spec":{{"replicas":1N}}}}'"#);
    watch(node, &scale("web"), "the scaler", |report| {
        writers(report).any(|row| row["writer"] == "scaler") && has_finding(report, "mostly writers/web")
    });
    watch(node, &scale("bare"), "an unknown writer", |report| {
        writers(report).any(|row| {
            row["path"] == "/registry/deployments/" && row["candidates"].to_string().contains("helm")
        })
    });

    let large = format!(r#"0.5 reporter {CORE}/configmaps/large '{{"data":{{"a":"N BIG"}}}}'"#);
    watch(node, &large, "the writer of the bytes", |report| {
        has_finding(report, "reporter makes") && report["writers"][0]["writer"] == "reporter"
    });

    let secret = format!(r#"0.01 rotator {CORE}/secrets/token '{{"stringData":{{"a":"N"}}}}'"#);
    watch(node, &secret, "encrypted writes", |report| {
        has_finding(report, "mostly writers/token; the writer is unknown: the API server encrypts")
    });

    let side = |name| format!(r#"{name} {CORE}/configmaps/shared '{{"data":{{"a":"{name}"}}}}'"#);
    watch(node, &format!("0.1 {} {}", side("blue"), side("green")), "the fight", |report| {
        has_finding(report, "blue and green overwrite each other in configmaps/writers/shared")
    });

    check_nospace(node);
}

/// The objects are only created, so a compaction by the API server removes no evidence.
fn check_nospace(node: &Host) {
    node.run(
        "head -c 900000 /dev/zero >large
         for number in $(seq 60); do
           kubectl -n writers create configmap report-$number --from-file=large --field-manager=archiver
         done",
    );
    node.write("/root/nospace.py", RAISE_NOSPACE);
    let status = node.try_run("etcdtop status -o json").json();
    node.run(&format!("python3 nospace.py {}", status["members"][0]["id"]));
    wait_for("a refused write", || {
        node.try_run("! kubectl -n writers annotate --overwrite configmap shared a=$RANDOM").into_result()
    });

    let report = node.try_run("etcdtop writers --for 1s -o json").expect_code(0).json();
    assert!(
        writers(&report["kept_revisions"]).any(|row| row["writer"] == "archiver" && row["creates"] == 60),
        "{report:#}"
    );
    assert!(has_finding(&report, "archiver"), "{report:#}");
}

/// Runs the client with these arguments during each watch, until the report is as expected. helm never writes meanwhile.
fn watch(node: &Host, client: &str, what: &str, is_expected: impl Fn(&Value) -> bool) {
    wait_for(what, || {
        let line =
            format!("python3 writers.py {client} & trap \"kill $!\" EXIT; etcdtop writers --for 4s -o json");
        let report = node.try_run(&line).expect_code(0).json();
        assert!(writers(&report).all(|row| row["writer"] != "helm"), "{report:#}");
        if is_expected(&report) { Ok(()) } else { Err(format!("{report:#}")) }
    });
}

fn writers(report: &Value) -> impl Iterator<Item = &Value> {
    report["writers"].as_array().unwrap().iter()
}

fn has_finding(report: &Value, text: &str) -> bool {
    report["findings"].to_string().contains(text)
}
