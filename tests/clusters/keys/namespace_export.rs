//! `snapshot get --namespace`, with the changes that a real API server and its controllers wrote while they created and
//! deleted a namespace. `tools/scripts/record-namespace` makes the data.

use std::io::{BufRead, BufReader, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use etcdtop::kubernetes::{DecodedValue, decode};
use etcdtop::sandbox::SandboxOptions;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use itertools::Itertools;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::get::{assert_fails, put};
use crate::common::run::{RunOutput, json, run};
use crate::common::wait_for;
use crate::support::cluster::TestCluster;

const ENCRYPTION: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/kubernetes/encryption.yaml");
const EVERYTHING: [&str; 3] = ["--show-secret", "--encryption-config", ENCRYPTION];
const NAMESPACE_KEY: &str = "/registry/namespaces/shop";

/// The value is `None` for a delete.
type RecordedChange = (String, Option<Vec<u8>>);

/// Returns the changes before the deletion of the namespace, and the others.
fn recorded_changes() -> (Vec<RecordedChange>, Vec<RecordedChange>) {
    let file = &include_bytes!("../../data/kubernetes/shop.jsonl.gz")[..];
    let changes = BufReader::new(GzDecoder::new(file)).lines().map(|line| {
        let change: Value = serde_json::from_str(&line.unwrap()).unwrap();
        let value = change["value"].as_str().map(|value| STANDARD.decode(value).unwrap());
        (change["key"].as_str().unwrap().to_owned(), value)
    });
    let mut changes = changes.collect_vec();
    let is_deletion = |(key, value): &RecordedChange| {
        let object = decode(value.as_deref().unwrap_or_default());
        key == NAMESPACE_KEY && matches!(object, DecodedValue::Object(o) if o.deletion_timestamp.is_some())
    };
    let deletion = changes.split_off(changes.iter().position(is_deletion).unwrap());
    (changes, deletion)
}

struct ShopCluster {
    cluster: TestCluster,
    directory: TempDir,
}

impl ShopCluster {
    /// The namespace exists.
    async fn start() -> Self {
        let cluster = TestCluster::start(SandboxOptions { members: 1, ..SandboxOptions::default() }).await;
        let shop = Self { cluster, directory: tempfile::tempdir().unwrap() };
        shop.write(&recorded_changes().0).await;
        shop
    }

    async fn write(&self, changes: &[RecordedChange]) {
        for (key, value) in changes {
            match value {
                Some(value) => _ = put(&self.cluster, key, value).await,
                None => self.etcdctl(&["del", key]),
            }
        }
    }

    fn etcdctl(&self, args: &[&str]) {
        wait_for("etcdctl", || self.cluster.try_etcdctl(args).ok());
    }

    fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    fn save(&self) -> String {
        let file = self.path("a.db");
        self.etcdctl(&["snapshot", "save", &file]);
        file
    }
}

fn export(file: &str, args: &[&str]) -> RunOutput {
    run(&[&["snapshot", "get", file, "--namespace", "shop"], args].concat())
}

#[track_caller]
fn assert_says(output: &RunOutput, texts: &[&str]) {
    for text in texts {
        assert!(output.code == 0 && output.err.contains(text), "{text:?} is missing: {}", output.all());
    }
}

fn name_of(object: &Value) -> String {
    format!("{}/{}", object["kind"].as_str().unwrap(), object["metadata"]["name"].as_str().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn namespace_is_printed_in_an_order_and_a_form_that_apply() {
    let shop = ShopCluster::start().await;
    let file = shop.save();
    let output = export(&file, &[&EVERYTHING[..], &["-o", "json"]].concat());
    let list = json(&output);
    let objects = list["items"].as_array().unwrap();
    assert_eq!(
        objects.iter().map(name_of).dedup().join(" "),
        "Namespace/shop Role/web RoleBinding/web ServiceAccount/web Secret/db Secret/web-token \
         PersistentVolumeClaim/cache PersistentVolume/shop-data PersistentVolumeClaim/data-db-0 Service/db Service/mail \
         Service/web Endpoints/mail StatefulSet/db Deployment/web Job/waiting Widget/web Ingress/web ResourceQuota/shop"
    );
    assert_says(
        &output,
        &[
            "printed 18 objects",
            "  pods: db-0, web-",
            "  configmaps: kube-root-ca.crt\n          endpoints: db, web\n          serviceaccounts: default\n",
            "would run again:\n          jobs: finished\n",
            "was not Retain:\n          persistentvolumeclaims: cache\n",
            "customresourcedefinitions/widgets.example.com | kubectl create",
        ],
    );
    for text in ["ownerReferences", "controller-uid", "last-applied", "\"uid\":\"", "service-account.uid"] {
        assert!(!output.out.contains(text), "{text}: {}", output.out);
    }

    let all = |name: &str| objects.iter().filter(|object| name_of(object) == name).collect_vec();
    let spec = |name: &str| &all(name)[0]["spec"];
    let claims = all("PersistentVolumeClaim/data-db-0");
    assert_eq!(
        claims.iter().map(|c| c.to_string().contains("bind-completed")).collect_vec(),
        [false, true, false]
    );
    assert_eq!(claims[2]["spec"]["volumeName"], "shop-data");
    assert_eq!(spec("PersistentVolume/shop-data")["claimRef"]["name"], "data-db-0");
    assert_eq!(spec("PersistentVolume/shop-data")["claimRef"].get("uid"), Some(&Value::Null));
    assert_eq!(spec("PersistentVolumeClaim/cache").get("volumeName"), None);
    let addresses = ["Service/db", "Service/mail", "Service/web"].map(|name| &spec(name)["clusterIP"]);
    assert_eq!(json!(addresses), json!(["None", "10.96.0.25", null]));
    assert_eq!(json!([0, 1].map(|i| &spec("Service/web")["ports"][i]["nodePort"])), json!([30080, null]));
    assert_eq!(all("Secret/web-token")[0].get("data"), None);
    // These three were encrypted with aescbc, aesgcm and secretbox.
    assert_eq!(all("Secret/db")[0]["data"]["password"], STANDARD.encode("hunter2"));
    assert_eq!(spec("Widget/web")["colour"], "red");
    assert_eq!(spec("Ingress/web")["defaultBackend"]["service"]["name"], "web");

    let yaml = export(&file, &EVERYTHING).out;
    assert_eq!(serde_saphyr::from_str_multiple::<Value, Vec<_>>(&yaml).unwrap(), *objects);
    let claim = run(&["snapshot", "get", &file, "/registry/persistentvolumeclaims/shop/data-db-0"]);
    assert!(claim.out.contains("volumeName") && !claim.out.contains("bind-completed"), "{}", claim.all());

    let mut bytes = std::fs::read(&file).unwrap();
    let compressed = shop.path("a.db.gz");
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(&bytes).unwrap();
    std::fs::write(&compressed, encoder.finish().unwrap()).unwrap();
    assert_eq!(export(&compressed, &EVERYTHING).out, yaml);
    let position = memchr::memmem::find(&bytes, b"pause:test").unwrap();
    bytes[position] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    assert_fails(&export(&file, &EVERYTHING), 1, "is damaged");
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_namespace_is_printed_as_it_was_until_the_compaction() {
    let shop = ShopCluster::start().await;
    let (creation, deletion) = recorded_changes();
    let expected = export(&shop.save(), &EVERYTHING).out;
    for part in deletion.chunks(deletion.len().div_ceil(2)) {
        shop.write(part).await;
        let output = export(&shop.save(), &EVERYTHING);
        assert_says(&output, &["from before its deletion"]);
        assert_eq!(output.out, expected);
    }

    shop.write(&creation[..1]).await;
    let file = shop.save();
    let new = export(&file, &EVERYTHING);
    assert_says(&new, &["deleted and created again", "printed 1 object ", "(deleted at revision"]);
    let revision = new.err.split_once("use --revision ").unwrap().1.lines().next().unwrap();
    let old = [&EVERYTHING[..], &["--revision", revision]].concat();
    assert_eq!(export(&file, &old).out, expected);

    // The namespace is in the middle of its deletion, and the time before is compacted.
    shop.write(&deletion[..1]).await;
    let last = put(&shop.cluster, "other", b"").await.to_string();
    let (file, output) = wait_for("the compaction", || {
        // The compaction can time out and still take place.
        let _ = shop.cluster.try_etcdctl(&["compaction", "--physical", &last]);
        let file = shop.save();
        let output = export(&file, &EVERYTHING);
        (output.code != 0).then_some((file, output))
    });
    assert_fails(&output, 1, "use an older snapshot");
    assert_fails(&export(&file, &old), 1, "use an older snapshot");
}

#[tokio::test(flavor = "multi_thread")]
async fn namespace_without_secrets_needs_no_flag() {
    let shop = ShopCluster::start().await;
    shop.cluster.etcdctl(&["del", "--prefix", "/registry/secrets/shop/"]);
    let output = export(&shop.save(), &EVERYTHING[1..]);
    assert!(output.code == 0 && output.out.contains("kind: Deployment"), "{}", output.all());
}

#[tokio::test(flavor = "multi_thread")]
async fn secrets_of_a_namespace_need_a_request_and_the_right_key() {
    let shop = ShopCluster::start().await;
    let file = shop.save();
    assert_fails(&export(&file, &EVERYTHING[1..]), 3, "secrets: db, web-token");
    let kinds = |flags: &[&str]| {
        let output = export(&file, flags);
        assert_eq!(output.code, 0, "{}", output.all());
        output.out.lines().filter(|line| line.starts_with("kind: ")).map(str::to_owned).collect::<Vec<_>>()
    };
    let (secrets, others): (Vec<_>, Vec<_>) =
        kinds(&EVERYTHING).into_iter().partition(|k| k == "kind: Secret");
    assert!(!secrets.is_empty() && !others.is_empty());
    assert_eq!(kinds(&["--skip-secrets", "--encryption-config", ENCRYPTION]), others);
    assert_fails(&export(&file, &["--show-secret"]), 1, "aescbc:v1:key1; add --encryption-config");
    let secret = ["snapshot", "get", &file, "/registry/secrets/shop/db", "--encryption-config", ENCRYPTION];
    assert_fails(&run(&secret), 3, "--show-secret");
    assert!(run(&[&secret[..], &["--show-secret"]].concat()).out.contains(&STANDARD.encode("hunter2")));

    let with_keys = |keys: &str| {
        let config = shop.path("encryption.yaml");
        let text = std::fs::read_to_string(ENCRYPTION).unwrap();
        std::fs::write(&config, text.replace("aescbc: {keys: [{name: key1, secret: b25s", keys)).unwrap();
        export(&file, &["--show-secret", "--encryption-config", &config])
    };
    assert_fails(&with_keys("aescbc: {keys: [{name: key1, secret: AAAA"), 1, "does not fit");
    assert_fails(&with_keys("aescbc: {keys: [{name: key2, secret: b25s"), 1, "lacks this key");
    let invalid = with_keys("aescbc: {keys: [[{name: key1, secret: b25s");
    assert_fails(&invalid, 2, "not an EncryptionConfiguration");
    assert!(!invalid.err.contains("b25s"), "{}", invalid.err);
    let other = STANDARD.encode([1; 32]);
    let rotated = format!(
        "aescbc: {{keys: [{{name: key2, secret: {other}}}, {{name: key1, secret: {other}}}, {{name: key1, secret: b25s"
    );
    assert_says(&with_keys(&rotated), &["printed 18 objects"]);

    put(&shop.cluster, "/registry/secrets/shop/kms", b"k8s:enc:kms:v2:vault:data").await;
    let file = shop.save();
    assert_fails(&export(&file, &EVERYTHING), 1, "kms:v2:vault, which etcdtop cannot decrypt");
    let skipped = export(&file, &[&EVERYTHING[..], &["--skip-unreadable"]].concat());
    assert_says(&skipped, &["printed 18 objects", "--raw):\n          secrets: kms\n"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_of_other_namespaces_and_clusters_are_never_printed() {
    let shop = ShopCluster::start().await;
    let creation = recorded_changes().0;
    let value_of = |wanted: &str| creation.iter().find(|(key, _)| key == wanted).unwrap().1.clone().unwrap();
    let (namespace, role) = (value_of(NAMESPACE_KEY), value_of("/registry/roles/shop/web"));
    let expected = export(&shop.save(), &EVERYTHING).out;
    for key in ["/registry/roles/shop2/web", "/registry/roles/namespaces/shop", "/tenant/roles/shop/other"] {
        put(&shop.cluster, key, &role).await;
    }
    let file = shop.save();
    assert_eq!(export(&file, &EVERYTHING).out, expected);
    assert_fails(&run(&["snapshot", "get", &file, "-n", "sho"]), 1, "has no namespace sho;");
    assert_fails(&run(&["snapshot", "get", &file]), 2, "either a KEY or --namespace");
    assert_fails(&export(&file, &[NAMESPACE_KEY]), 2, "either a KEY or --namespace");
    assert_fails(&export(&file, &["--raw"]), 2, "only manifests");

    put(&shop.cluster, "/tenant/namespaces/shop", &namespace).await;
    let file = shop.save();
    assert_fails(&export(&file, &EVERYTHING), 1, "(/registry/, /tenant/); choose one with --etcd-prefix");
    assert_eq!(export(&file, &[&EVERYTHING[..], &["--etcd-prefix", "/registry"]].concat()).out, expected);
    assert_fails(&export(&file, &["--etcd-prefix", "/tenant"]), 1, "does not belong to its key");
}

/// kubectl takes each object with the field `items` for a list.
#[tokio::test(flavor = "multi_thread")]
async fn objects_hidden_in_a_custom_resource_are_never_printed_for_kubectl() {
    let shop = ShopCluster::start().await;
    let key = "/registry/example.com/widgets/shop/list";
    // With so many finalizers, etcdtop takes the value for text.
    for finalizers in [0, 10_001] {
        let list = json!({
            "apiVersion": "example.com/v1", "kind": "Widget",
            "metadata": {"namespace": "shop", "name": "list", "finalizers": vec!["a/b"; finalizers]},
            "items": [{"apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "kube-system", "name": "a"}}],
        });
        put(&shop.cluster, key, list.to_string().as_bytes()).await;
        let file = shop.save();
        assert_fails(&export(&file, &EVERYTHING), 1, "in the field items");
        assert_fails(
            &run(&["snapshot", "get", &file, key]),
            1,
            "in the field items; check them with --value",
        );
        assert_fails(&run(&["snapshot", "get", &file, key, "-o", "json"]), 1, "in the field items");
        assert!(run(&["snapshot", "get", &file, key, "--value"]).out.contains("kube-system"));
    }
}
