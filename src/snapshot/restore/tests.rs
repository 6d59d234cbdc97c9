use super::*;

fn options_for(platform: Platform) -> RestoreOptions<'static> {
    RestoreOptions {
        data_dir: "/var/lib/etcd",
        wal_dir: None,
        state: RestoredState::default(),
        token: "t1",
        directory_suffix: "s1",
        members: Vec::new(),
        raw: false,
        platform,
        revision: Revision(5_123),
        bump_revision: 1_000_000_000,
        compact_revision: Revision(5_000),
        release: Some((3, 7)),
    }
}

fn metadata() -> SnapshotMetadata {
    crate::testing::listing().snapshots.remove(0).metadata.unwrap()
}

fn printed(metadata: &SnapshotMetadata, options: &RestoreOptions<'_>) -> String {
    restore_plan(Path::new("/x.db"), Some(metadata), options).unwrap().to_string()
}

#[test]
fn plan_without_members_names_the_flag() {
    let error = restore_plan(Path::new("/x.db"), None, &options_for(Platform::Other)).unwrap_err();
    assert!(error.to_string().contains("--initial-cluster"), "{error}");
}

#[test]
fn each_member_has_its_own_quoted_command() {
    let member = |name: &str, url: &str| (name.to_owned(), url.to_owned());
    let members = vec![
        member("m1", "https://a:2380"),
        member("it's", "https://b:2380"),
        member("m1", "https://c:2380"),
    ];
    let options = RestoreOptions { members, raw: true, ..options_for(Platform::Kubernetes) };
    let made = restore_plan(Path::new("/back up/x.db"), None, &options).unwrap();
    let lines: Vec<_> = made.steps.iter().flat_map(|s| &s.commands).filter(|l| l.member.is_some()).collect();
    assert_eq!(lines.len(), 2);
    assert_eq!(
        lines[0].command,
        "etcdutl snapshot restore '/back up/x.db' --name=m1 --initial-cluster='m1=https://a:2380,m1=https://c:2380,it'\\''s=https://b:2380' --initial-cluster-token=t1 --initial-advertise-peer-urls=https://a:2380,https://c:2380 --data-dir=/var/lib/etcd/new-s1 --skip-hash-check --bump-revision=1000000000 --mark-compacted"
    );
    // The shell would ignore the rest of the line.
    let mut commands = made.steps.iter().flat_map(|s| &s.commands);
    assert!(commands.all(|l| !l.command.contains('#')), "{made}");
}

#[test]
fn revision_is_checked_before_an_api_server_starts() {
    for (platform, manifest) in
        [(Platform::Kubernetes, "kube-apiserver.yaml"), (Platform::OpenShift, "kube-apiserver-pod.yaml")]
    {
        let text = printed(&metadata(), &options_for(platform));
        let at = |part: &str| text.find(part).unwrap_or_else(|| panic!("no {part:?} in {text}"));
        assert!(
            at("-ge 1000005123 ]") < at(&format!("mv /etc/kubernetes/{manifest} /etc/kubernetes/manifests/"))
        );
        assert!(text.contains("must be 1,000,005,123"), "{text}");
        assert_eq!(text.contains("cluster-restore.sh"), platform == Platform::OpenShift, "{text}");
    }
    let text = printed(&metadata(), &options_for(Platform::Other));
    assert!(text.contains("-ge 5123 ]") && !text.contains("bump") && !text.contains("kube"), "{text}");
}

#[test]
fn skipped_members_are_named() {
    let mut metadata = metadata();
    metadata.members[1].learner = true;
    metadata.members[2].name.clear();
    let text = printed(&metadata, &options_for(Platform::Other));
    assert!(
        text.contains("Not restored: the learner m2, https://10.0.0.3:2380, which was never started."),
        "{text}"
    );
    assert!(text.contains("--initial-cluster=m1=https://10.0.0.1:2380 "), "{text}");
    // The user has listed the members.
    let members = vec![("m1".to_owned(), "https://10.0.0.1:2380".to_owned())];
    let text = printed(&metadata, &RestoreOptions { members, ..options_for(Platform::Other) });
    assert!(!text.contains("Not restored"), "{text}");
}

#[test]
fn plan_names_the_host_path_and_a_separate_wal_directory() {
    let text = printed(&metadata(), &options_for(Platform::Kubernetes));
    assert!(text.contains("hostPath") && text.contains("--wal-dir"), "{text}");
}

#[test]
fn release_of_the_file_is_preferred_to_member_version() {
    let mut metadata = metadata();
    let text = |metadata: &SnapshotMetadata, release| {
        release_note(Some(metadata), &RestoreOptions { release, ..options_for(Platform::Kubernetes) })
    };
    assert!(text(&metadata, Some((3, 7))).starts_with("Use etcdutl 3.7 and etcd 3.7"));
    metadata.etcd_version = Some("3.5.30".into());
    let old = text(&metadata, None);
    assert!(old.starts_with("Use etcdutl 3.5 and") && old.ends_with("3.5.10 or later."), "{old}");
    metadata.etcd_version = Some("3.4.45".into());
    let older = text(&metadata, None);
    assert!(older.contains("Use etcdutl 3.5 and etcd 3.4."), "{older}");
    metadata.etcd_version = Some("3.$(id)".into());
    assert!(text(&metadata, None).starts_with("The file is of etcd 3.5 or older"));
}
