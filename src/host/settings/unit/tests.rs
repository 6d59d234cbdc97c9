//! Which unit runs a member.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::*;

fn host(files: &[(&str, &str)]) -> (tempfile::TempDir, HostFiles) {
    let root = tempfile::tempdir().unwrap();
    let host = HostFiles::tree(root.path(), "m1");
    for (file, text) in files {
        let path = host.path(PathBuf::from("/etc/systemd/system").join(file));
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    (root, host)
}

#[test]
fn unit_is_known_by_what_it_runs() {
    for (command, is_member) in [
        ("-/opt/etcd-v3.5.9 --name a", true),
        ("/usr/bin/ionice -c 2 -n0 /usr/bin/etcd --name=a", true),
        ("/bin/sh -ec 'cd /; ETCD_NAME=a exec etcd'", true),
        ("/opt/start --name a", true),
        ("/opt/loop", false),
        ("/usr/bin/etcd gateway start", false),
        ("/opt/start grpc-proxy start", false),
        ("/usr/bin/sudo -u etcd etcdctl defrag", false),
        ("/usr/bin/etcdtop diagnose", false),
        ("/usr/bin/nice tar cf /a /var/lib/etcd", false),
    ] {
        let (_root, host) = host(&[
            ("kv.service", &format!("ExecStart={command}")),
            ("/opt/start", "#!/bin/sh\netcd --version\nexec /usr/bin/etcd \\\n \"$@\""),
            ("/opt/loop", "/opt/loop etcd"),
        ]);
        let name = find_unit(&host).map(|unit| unit.settings().unwrap().name().to_owned());
        assert_eq!(name.as_deref(), is_member.then_some("a"), "{command}");
    }
}

#[test]
fn instance_wins_over_an_unused_package_unless_others_can_write_it() {
    let (_root, host) = host(&[
        ("etcd.service", "ExecStart=etcd"),
        ("kv@.service", "User=%p-%i\nExecStart=etcd"),
        ("kv@a.service.d/1.conf", "Environment=ETCD_LISTEN_CLIENT_URLS=http://a:1"),
    ]);
    assert_eq!(unit_user(&host).unwrap(), "kv-a");
    fs::set_permissions(host.path(&unit_files(&host)[1]), fs::Permissions::from_mode(0o666)).unwrap();
    assert_eq!(unit_name(&host).unwrap(), "etcd");
}

#[test]
fn disabled_main_unit_wins_over_the_unit_of_a_second_cluster() {
    let (_root, host) = host(&[
        ("etcd.service", "ExecStart=etcd --listen-client-urls=http://a:2379"),
        ("etcd-events.service", "ExecStart=etcd --listen-client-urls=http://a:2383"),
        ("a.wants/other", ""),
    ]);
    let link = host.path("/etc/systemd/system/a.wants/etcd-events.service");
    std::os::unix::fs::symlink("../etcd-events.service", link).unwrap();
    assert!(is_unit_enabled(&host, "etcd-events"));
    assert_eq!(unit_name(&host).unwrap(), "etcd");
}

#[test]
fn values_that_a_script_computes_do_not_replace_those_of_the_unit() {
    for script in ["export ETCD_NAME=${ETCD_NAME:-b}\nexec etcd", "exec etcd --name=$(hostname)"] {
        let unit = "Environment=ETCD_NAME=a\nExecStart=/opt/start";
        let (_root, host) = host(&[("etcd.service", unit), ("/opt/start", script)]);
        assert_eq!(find_unit(&host).unwrap().settings().unwrap().name(), "a", "{script}");
    }
}

#[test]
fn container_is_known_by_its_program_and_gives_no_stored_settings() {
    for (command, is_member) in [
        ("docker run --rm --name b -v /a:/b ${IMAGE} /usr/local/bin/etcd --name a", true),
        ("podman run -d -e ETCD_NAME=a registry:5000/bitnami/etcd:3.5", true),
        ("sh -c 'exec docker run --env-file=/opt/env --entrypoint etcd image'", true),
        ("docker run --rm etcd:3.5 etcdctl defrag", false),
        ("docker run --rm etcd:3.5 etcd gateway start", false),
        ("docker run --name etcd -v /var/lib/etcd nginx", false),
        ("docker exec etcd etcd", false),
    ] {
        let (_root, host) =
            host(&[("kv.service", &format!("ExecStart={command}")), ("/opt/env", "ETCD_NAME=a")]);
        let settings = member_units(&host).next().map(|unit| unit.container_settings().unwrap());
        assert_eq!(settings.is_some(), is_member, "{command}");
        assert!(settings.is_none_or(|s| s.name() == "a") && find_unit(&host).is_none(), "{command}");
    }
}
