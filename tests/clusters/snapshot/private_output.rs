//! A file that gets a db or a Secret through standard output is readable only for its owner.

use crate::support::saving_host::SavingHost;

#[tokio::test(flavor = "multi_thread")]
async fn redirected_snapshot_or_secret_gets_the_mode_600() {
    let host = SavingHost::new().await;
    let secret = "/registry/secrets/shop/db";
    let object = r#"{"apiVersion":"v1","kind":"Secret","metadata":{"name":"db","namespace":"shop"}}"#;
    host.cluster.etcdctl(&["put", secret, object]);
    let namespace = r#"{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"shop"}}"#;
    host.cluster.etcdctl(&["put", "/registry/namespaces/shop", namespace]);
    host.put(&["1"]);
    host.expect("etcdtop --context=prod snapshot save a.db", 0, "");
    for (command, mode) in [
        ("snapshot save -", "600"),
        ("snapshot save - --dry-run", "644"),
        ("get $SECRET --value --show-secret", "600"),
        ("get $SECRET --raw --show-secret", "600"),
        ("get $SECRET --history --value --show-secret", "600"),
        ("get $SECRET --metadata", "644"),
        ("get key --value", "644"),
        ("snapshot get a.db $SECRET --show-secret -o json", "600"),
        ("snapshot get a.db --namespace shop --show-secret", "600"),
    ] {
        let line = format!(
            "umask 022; SECRET={secret}; rm -f out; etcdtop --context=prod {command} >out 2>log || cat log
             stat -c %a out"
        );
        assert_eq!(host.expect(&line, 0, "").trim(), mode, "{command}");
    }
    let to_pipe = "mkfifo -m 644 pipe; cat pipe >b.db & etcdtop --context=prod snapshot save - >pipe 2>log
        wait; etcdtop snapshot verify b.db >log 2>&1; stat -c %a pipe";
    assert_eq!(host.expect(to_pipe, 0, "").trim(), "644");
}
