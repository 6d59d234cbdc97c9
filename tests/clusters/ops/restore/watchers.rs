//! A watcher notices a restore of data that is not of Kubernetes.

use std::fs;

use etcd_client::{Client, WatchOptions};
use serde_json::Value;

use super::recovery::recover;
use super::single_member::SingleMember;
use super::{ALONE, RestoreHost, etcdutl, retry};
use crate::common::process::install;
use crate::common::run::json;
use crate::common::wait_timeout;
use crate::support::cluster::{NEWEST, test_each_version};
use crate::support::restore_hosts::NAMESPACE;

fn revision(report: &Value) -> i64 {
    report["revision"].as_i64().unwrap()
}

fn restarts_watchers(report: &Value) -> bool {
    report["next"].as_array().unwrap().last().unwrap().as_str().unwrap().contains("watch")
}

fn names_revision(plan: &Value, revision: i64) -> bool {
    plan["notes"].to_string().replace(',', "").contains(&format!("revision {revision} "))
}

async fn restore_under_a_watcher(version: &str) {
    let mut member = SingleMember::start(version, &[]).await;
    member.put("key", "saved");
    member.save("prod.db");
    member.put("key", "seen by the watcher at revision 3");
    member.stop();
    let (report, _) = member.restore("--confirm=m1");
    assert!(!restarts_watchers(&report), "{report}");
    assert!(names_revision(&report, 2) && names_revision(&report, revision(&report)), "{report}");
    member.restart().await;
    assert_eq!(member.get("key"), "saved");
    let mut client = Client::connect([member.cluster.endpoints_text()], None).await.unwrap();
    let mut stream = client.watch("key", Some(WatchOptions::new().with_start_revision(4))).await.unwrap();
    assert!(stream.message().await.unwrap().unwrap().created());
    let end = tokio::time::timeout(wait_timeout(), stream.message()).await.unwrap().unwrap().unwrap();
    assert!(end.canceled() && end.compact_revision() == revision(&report), "{end:?}");
}

test_each_version!(old_watch_is_cancelled, restore_under_a_watcher, guard);

async fn keep_revision(version: &str) {
    let mut member = SingleMember::start(version, &[]).await;
    member.put("key", "first");
    member.put("key", "second");
    member.save("prod.db");
    member.put("key", "lost");
    member.stop();
    let restored = member.restore("--confirm=m1 --bump-revision 0").0;
    member.restart().await;
    member.put("key", "third");
    member.stop();
    let recovered = json(&member.host.confirm(&format!("{} --bump-revision 0", recover(&member.cluster)), 0));
    member.restart().await;
    assert_eq!([revision(&restored), revision(&recovered)], [3, 4]);
    assert!(restarts_watchers(&restored) && restarts_watchers(&recovered), "{restored} {recovered}");
    assert_eq!(retry(&member.cluster, &["get", "key", "--rev=2", "--print-value-only"]), "first\n");
}

test_each_version!(bump_of_zero_keeps_revision_and_history, keep_revision, guard);

#[tokio::test(flavor = "multi_thread")]
async fn bump_of_zero_holds_for_all_members_and_never_for_kubernetes() {
    let mut member = SingleMember::newest().await;
    member.put("key", "saved");
    member.save("plain.db");
    member.put(NAMESPACE, "saved");
    member.stop();
    let restore = |file: &str, name: &str, flags: &str, code| {
        let members = "m1=http://127.0.0.1:1,m2=http://127.0.0.1:2";
        let all = format!("--data-dir=@/data --initial-cluster={members} --name={name} --confirm={name}");
        new_host_with(&member, file).expect(&format!("{all} {flags} -o json"), code, "")
    };
    let id = |report: &Value| format!("--restore-id={}", report["restore_id"].as_str().unwrap());
    let kept = json(&restore("plain.db", "m1", "--bump-revision=0", 0));
    assert_eq!([revision(&kept), revision(&json(&restore("plain.db", "m2", &id(&kept), 0)))], [2, 2]);
    let raised = json(&restore("plain.db", "m1", "", 0));
    restore("plain.db", "m2", &format!("{} --bump-revision=0", id(&raised)), 2);
    restore("plain.db", "m1", "--bump-revision=0 --mark-compacted", 2);
    restore("last.db", "m1", "--bump-revision=0", 2);

    let guide = "--installation=statefulset --dry-run --bump-revision=0";
    new_host_with(&member, "plain.db").expect(guide, 0, "--bump-revision=0 --mark-compacted=false");
    new_host_with(&member, "last.db").expect(guide, 3, "--bump-revision");
}

#[tokio::test(flavor = "multi_thread")]
async fn revision_rises_also_with_a_snapshot_from_before_two_restores() {
    let mut member = SingleMember::newest().await;
    member.save("empty.db");
    let mut last = 1;
    for file in ["empty.db", "last.db", "empty.db"] {
        member.put("key", "later");
        member.stop();
        fs::copy(member.host.path(file), member.host.path("prod.db")).unwrap();
        let (report, _) = member.restore("--confirm=m1");
        assert!(revision(&report) > last + 1, "{last}: {report}");
        last = revision(&report);
        member.restart().await;
        assert!(member.has_restored_data(&report));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn revision_rises_also_on_a_host_that_has_lost_all_traces_of_two_restores() {
    let mut member = SingleMember::newest().await;
    member.put("key", "saved");
    member.save("first.db");
    let mut last = 0;
    for _ in 0..2 {
        member.stop();
        fs::copy(member.host.path("last.db"), member.host.path("prod.db")).unwrap();
        last = revision(&member.restore("--confirm=m1").0);
        member.restart().await;
        member.put("key", "later");
    }
    member.stop();
    let host = new_host_with(&member, "first.db");
    let report = json(&host.expect(&format!("{ALONE} --confirm=m1 -o json"), 0, ""));
    assert!(revision(&report) > last + 1, "{last}: {report}");

    let guide = host.expect("--installation=statefulset --dry-run", 0, "--mark-compacted").all();
    let (_, flags) = guide.split_once("etcdutl snapshot restore").unwrap();
    let bump = flags.split_whitespace().find_map(|word| word.strip_prefix("--bump-revision=")).unwrap();
    assert!(2 + bump.parse::<i64>().unwrap() > last + 1, "{last}: {guide}");
}

#[tokio::test(flavor = "multi_thread")]
async fn revision_rises_also_after_a_raise_beyond_the_clock() {
    let mut member = SingleMember::newest().await;
    member.put("key", "saved");
    member.save("prod.db");
    member.stop();
    let ahead = revision(&member.restore("--confirm=m1 --bump-revision=50000000000000 --mark-compacted").0);
    assert!(ahead >= 50_000_000_000_002, "{ahead}");
    member.restart().await;
    member.put("key", "later");
    member.stop();
    let report =
        json(&new_host_with(&member, "last.db").expect(&format!("{ALONE} --confirm=m1 -o json"), 0, ""));
    assert!(revision(&report) > ahead + 1_000_000, "{ahead}: {report}");

    // Only the old db shows how far the cluster was.
    let data = member.cluster.directory().join("m1");
    let host = new_host_with(&member, "prod.db");
    fs::create_dir(host.path("data")).unwrap();
    fs::rename(data.join("member"), host.path("data/member")).unwrap();
    let report = json(&host.expect(&format!("{ALONE} --confirm=m1 -o json"), 0, ""));
    assert!(revision(&report) > ahead + 1_000_000, "{ahead}: {report}");
}

fn new_host_with(member: &SingleMember, file: &str) -> RestoreHost {
    let host = RestoreHost::new();
    host.install_etcdutl(NEWEST, "");
    fs::copy(member.host.path(file), host.path("prod.db")).unwrap();
    host
}

/// A script plays etcdutl 3.5.9, which lacks `--bump-revision`.
fn install_old_etcdutl(host: &RestoreHost) {
    let script = format!(
        "#!/bin/sh\ncase \"$*\" in\nversion) echo etcdutl version: 3.5.9;;\n*--bump-revision*) exit 1;;\n\
         *) exec '{}' \"$@\";;\nesac\n",
        etcdutl("3.5").display()
    );
    fs::write(host.path("script"), script).unwrap();
    install(&host.path("script"), &host.path("bin/etcdutl"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: older etcd"]
async fn first_host_decides_for_all_members_whether_the_revision_rises() {
    let mut member = SingleMember::start("3.5", &[]).await;
    member.put("key", "saved");
    member.stop();
    let new_host = |is_old: bool| {
        let host = RestoreHost::new();
        fs::copy(member.host.path("last.db"), host.path("prod.db")).unwrap();
        if is_old {
            install_old_etcdutl(&host);
        } else {
            host.install_etcdutl("3.5", "");
        }
        host
    };
    let restore = |host: &RestoreHost, name: &str, flags: &str, code| {
        let members = "m1=http://127.0.0.1:1,m2=http://127.0.0.1:2";
        let all =
            format!("--data-dir=@/data --initial-cluster={members} --name={name} --confirm={name} {flags}");
        json(&host.expect(&format!("{all} -o json"), code, ""))
    };
    let id = |report: &Value| format!("--restore-id={}", report["restore_id"].as_str().unwrap());

    restore(&new_host(true), "m1", "--bump-revision=1000 --mark-compacted", 3);
    let kept = restore(&new_host(true), "m1", "", 0);
    for report in [&kept, &restore(&new_host(false), "m2", &id(&kept), 0)] {
        assert!(revision(report) == 2 && restarts_watchers(report), "{report}");
    }

    let raised = restore(&new_host(false), "m1", "", 0);
    let second = new_host(true);
    restore(&second, "m2", &id(&raised), 3);
    second.install_etcdutl("3.5", "");
    let report = restore(&second, "m2", &id(&raised), 0);
    assert!(revision(&report) == revision(&raised) && revision(&report) > 1_000_000_000, "{report}");
}
