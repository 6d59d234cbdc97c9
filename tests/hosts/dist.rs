//! Installs the files of `make dist` on systems without a compiler, uses a TLS cluster by its DNS name, and removes them.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use itertools::Itertools;
use serde_json::Value;

use crate::etcd_hosts::EtcdHosts;
use crate::host::{CommandOutput, Host, HostBuilder, downloaded, repository_file};
use crate::{column, wait_for};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const TLS: &str = "--cacert /pki/ca.crt --cert /pki/client.crt --key /pki/client.key";

/// A root directory, `/system`, on a host next to the member m1. Only DNS knows the name of the member.
struct System {
    host: Host,
    _cluster: EtcdHosts,
}

impl System {
    /// The shell command `prepare` fills the root directory, which is its working directory.
    fn start(prepare: &str) -> Self {
        crate::allow_slow_programs();
        let cluster = EtcdHosts::start_members(1);
        let tools = downloaded("");
        let host = HostBuilder::new("client", 9)
            .mount(&tools, &tools)
            .mount(&tools, "/tools")
            .mount(repository_file("target/packages"), "/packages")
            .start(&cluster.network);
        host.run(&format!("mkdir /system; cd /system; {prepare}"));
        cluster.hosts[0].copy_to(&host, "/etc/etcd/ca.crt");
        cluster.authority.issue(&host, "/system/pki/client");
        host.run(
            "/tools/dnsmasq-base/bin/dnsmasq --conf-file= --pid-file= --user=root --no-resolv --no-hosts --local=/#/ \\
               --host-record=m1.cluster.test,10.77.0.1 --host-record=m1.wrong.test,10.77.0.8
             echo client.wrong.test >/proc/sys/kernel/hostname
             cd /system; cp /etc/etcd/ca.crt pki; cp -r /packages .; mkdir -p dev etc proc tmp
             mount --rbind /dev dev; mount -t proc proc proc
             printf 'search other.test cluster.test\\nnameserver 127.0.0.1\\n' >etc/resolv.conf
             echo 'hosts: files myhostname resolve [!UNAVAIL=return] dns' >etc/nsswitch.conf",
        );
        Self { host, _cluster: cluster }
    }

    /// The shell command `more` adds files.
    fn with_busybox(more: &str) -> Self {
        Self::start(&format!(
            "{more}
             mkdir -p bin; cp $(find /tools/busybox-static/root -path '*bin/busybox') bin; chroot . /bin/busybox --install -s /bin"
        ))
    }

    fn try_run(&self, line: &str) -> CommandOutput {
        self.host.write("/system/tmp/command", line);
        self.host.try_run("chroot /system /bin/sh -e /tmp/command")
    }

    #[track_caller]
    fn run(&self, line: &str) -> String {
        self.try_run(line).expect_code(0).out
    }

    /// Lists the files that an installation can add.
    fn files(&self) -> String {
        self.host.run("cd /system; find . -xdev ! -type d -path '*etcdtop*' ! -path './packages/*' ! -path './var/*' ! -path './tmp/*'")
    }

    #[track_caller]
    fn use_cluster(&self, etcdtop: &str) {
        assert_eq!(self.run(&format!("{etcdtop} --version")), format!("etcdtop {VERSION}"));
        let on = |name: &str, command: &str| {
            self.try_run(&format!("{etcdtop} --endpoints https://{name}:2379 {TLS} {command}"))
        };
        let status = on("m1", "status -o json").expect_code(0).json();
        assert_eq!(column(&status["members"], "name"), ["m1"]);
        on("m1", &format!("defrag --confirm etcd-{:.4}", status["cluster_id"].as_str().unwrap()))
            .expect_code(0);
        on("m1", "snapshot save /tmp/saved.db").expect_code(0);
        self.run(&format!("{etcdtop} snapshot verify /tmp/saved.db"));
        // For an unknown name, glibc would load the library of each source in nsswitch.conf.
        let unknown = on("m7", "status");
        assert!(unknown.to_string().contains("cannot resolve m7: the name is unknown"), "{unknown}");
        // No host has the address of the first name server.
        self.run(
            r"printf 'search cluster.test\nnameserver 192.0.2.1\nnameserver 127.0.0.1\n' >/etc/resolv.conf",
        );
        on("m1", "status --dial-timeout 20s").expect_code(0);
        self.run(r"printf '# Latin-1: \374\n10.77.0.1 m1\n' >/etc/hosts; rm /etc/resolv.conf");
        on("m1", "status").expect_code(0);
    }

    /// The system has no systemd, so a script takes the place of systemctl and records its arguments.
    fn record_systemctl(&self) {
        self.host.write("/system/usr/bin/systemctl", "#!/bin/sh\necho \"$*\" >>/tmp/systemctl.log\n");
        self.run("chmod +x /usr/bin/systemctl; mkdir -p /run/systemd/system");
    }

    /// An installation or an upgrade must not change the timers. A removal must stop and disable them.
    #[track_caller]
    fn check_timer_calls(&self, is_removed: bool) {
        let log = self.run("cat /tmp/systemctl.log");
        let calls = log.lines().filter(|line| *line != "daemon-reload");
        let calls: Vec<_> = calls.map(|line| line.split(" etcdtop-").next().unwrap()).collect();
        assert_eq!(calls, if is_removed { &["stop", "--no-reload disable"][..] } else { &[] });
    }

    /// Checks what the deb and the rpm package have in common.
    #[track_caller]
    fn check_package_files(&self) {
        self.run(
            "kubectl-etcdtop --version; test -x /usr/bin/kubectl_complete-etcdtop
             etcdtop config show --config /etc/etcdtop/config.toml
             etcdtop completions bash | cmp - /usr/share/bash-completion/completions/etcdtop
             cd /usr/share; etcdtop man >/tmp/page; zcat man/man1/kubectl-etcdtop.1.gz | cmp - /tmp/page
             test -s man/man1/etcdtop-snapshot-save.1.gz; test -s doc/etcdtop/examples/kubernetes/base/defrag.yaml
             test -s doc/etcdtop/examples/prometheus/alerts.yaml
             grep -q 'etcd-client 0' doc/etcdtop/copyright; grep -q 'GNU LESSER' doc/etcdtop/copyright",
        );
        assert_eq!(self.run("stat -c '%a %u' /etc/etcdtop/environment"), "640 0");
        assert_eq!(self.run("ls /usr/lib/systemd/system/etcdtop-* | wc -l"), "9");
        self.check_links_of_manual();
    }

    /// The links for contributors need a clone.
    #[track_caller]
    fn check_links_of_manual(&self) {
        let pages = ["README.md", "docs/README.md", "docs/*/*.md"];
        let pages = pages.map(|page| format!("/system/usr/share/doc/etcdtop/{page}")).join(" ");
        let links = self.host.run(&format!("grep -o ']([^)#:]*[)#]' {pages}"));
        let mut targets = BTreeSet::new();
        for line in links.lines() {
            let (page, link) = line.split_once(":](").unwrap();
            if !link.contains("/src/") && !link.contains("CONTRIBUTING.md") {
                targets.insert(Path::new(page).with_file_name(link.trim_end_matches([')', '#'])));
            }
        }
        assert!(targets.len() > 50, "{targets:?}");
        self.host.run(&format!("ls -d {}", targets.iter().map(|path| path.display()).join(" ")));
    }
}

#[test]
#[ignore = "make test-dist: packages"]
fn deb_works_on_debian() {
    let system = System::start("cp -a /tools/debian/. .");
    let install = format!("apt-get install -y --reinstall /packages/etcdtop_{VERSION}-1_amd64.deb");
    system.record_systemctl();
    system.run(&install);
    system.check_package_files();
    system.use_cluster("etcdtop");
    system.run(&format!("echo ETCDTOP_CONTEXT=prod >>/etc/etcdtop/environment; {install}"));
    system.check_timer_calls(false);
    system.run("apt-get remove -y etcdtop; grep -qx ETCDTOP_CONTEXT=prod /etc/etcdtop/environment");
    system.check_timer_calls(true);
    system.run("apt-get purge -y etcdtop; ls /var/lib/etcdtop/*");
    assert_eq!(system.files(), "");
}

#[test]
#[ignore = "make test-dist: packages"]
fn rpm_works_with_glibc_2_17() {
    let system = System::with_busybox("cp -a /tools/glibc-2.17/x86_64-conda-linux-gnu/sysroot/. .");
    let dynamic =
        system.host.try_run("cp /usr/local/bin/etcdtop /system/tmp; chroot /system /tmp/etcdtop --version");
    assert!(
        dynamic.err.contains("GLIBC_") || dynamic.err.contains("error while loading shared"),
        "this system runs a program for a new glibc: {dynamic}"
    );
    let rpm = format!("{} --root /system --dbpath /var/lib/rpm", downloaded("rpm/bin/rpm").display());
    // The shell of this system is not from a package.
    let install = format!("{rpm} --upgrade --replacepkgs --nodeps /packages/etcdtop-{VERSION}-1.x86_64.rpm");
    system.record_systemctl();
    system.host.run(&install);
    let needs = system.host.run(&format!("{rpm} --query --requires etcdtop"));
    assert!(needs.lines().all(|line| line.starts_with("rpmlib(") || line == "/bin/sh"), "{needs}");
    system.check_package_files();
    system.use_cluster("etcdtop");
    system.run("echo ETCDTOP_CONTEXT=prod >>/etc/etcdtop/environment");
    system.host.run(&install);
    system.check_timer_calls(false);
    system.host.run(&format!("{rpm} --erase etcdtop"));
    system.check_timer_calls(true);
    assert_eq!(system.files(), "./etc/etcdtop/environment.rpmsave");
}

#[test]
#[ignore = "make test-dist: packages"]
fn install_script_works_with_only_busybox_and_refuses_a_changed_archive() {
    let system = System::with_busybox("");
    let changed = system.try_run(
        "cp -r /packages /tmp/changed; for file in /tmp/changed/*.tar.*; do echo >>$file; done
         sh /tmp/changed/install.sh",
    );
    assert!(changed.expect_code(1).err.contains("differs from SHA256SUMS"));
    assert_eq!(system.files(), "");
    system.run("httpd -p 127.0.0.1:8000 -h /packages");
    wait_for("the web server", || {
        system.try_run("wget -qO /tmp/install.sh http://127.0.0.1:8000/install.sh").into_result()
    });
    // Another user has put files next to the script, which must not use them.
    system.run("cp /packages/SHA256SUMS /packages/*.tar.* /tmp; chown 1000 /tmp/SHA256SUMS /tmp/*.tar.*");
    let help = system.run("sh /tmp/install.sh --help");
    assert!(help.contains(concat!("default: ", env!("CARGO_PKG_REPOSITORY"))), "{help}");
    system.run("sh -s -- --from http://127.0.0.1:8000 </tmp/install.sh");
    system.use_cluster("/usr/local/bin/etcdtop");
    system.run("sh /tmp/install.sh --uninstall");
    assert_eq!(system.files(), "");
}

#[test]
#[ignore = "make test-dist: packages"]
fn install_script_warns_if_sudo_does_not_find_the_program() {
    let system = System::with_busybox("mkdir -p usr/bin");
    let install = || system.try_run("sh /packages/install.sh").expect_code(0).err;
    assert_eq!(install(), "");
    // This script stands in for sudo, with the `secure_path` of RHEL.
    system.host.write(
        "/system/bin/sudo",
        "#!/bin/sh\nif [ $1 = -n ]; then shift; fi\nexec env PATH=/sbin:/bin:/usr/sbin:/usr/bin \"$@\"\n",
    );
    system.run("chmod +x /bin/sudo");
    let warning = install();
    let (_, repair) = warning.split_once("Run: ").unwrap();
    system.run(&format!("{repair}\nsudo etcdtop --version"));
    assert_eq!(install(), "");
}

#[test]
#[ignore = "make test-dist: packages"]
fn arm64_program_works_under_qemu() {
    let system = System::with_busybox("cp /tools/qemu-user-static/root/usr/bin/qemu-aarch64-static .");
    system.run(&format!("tar -xzf /packages/etcdtop-{VERSION}-aarch64-unknown-linux-gnu.tar.gz -C /tmp"));
    system.use_cluster("/qemu-aarch64-static /tmp/etcdtop-*/etcdtop");
}

/// It builds the last commit. `PROTOC` names a program that fails, because this machine may have protoc.
#[test]
#[ignore = "make test-dist: a second build"]
fn install_from_a_git_url_needs_no_protoc() {
    let root = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let url = format!("file://{}", env!("CARGO_MANIFEST_DIR"));
    let mut install = Command::new(env!("CARGO"));
    install.args(["install", "--quiet", "--locked", "--debug", "--git", &url, "etcdtop", "--root"]);
    assert!(install.arg(root.path()).env("PROTOC", "false").status().unwrap().success());
    let version = Command::new(root.path().join("bin/etcdtop")).arg("--version").output().unwrap();
    assert!(String::from_utf8(version.stdout).unwrap().contains(VERSION));
}

#[test]
#[ignore = "make test-dist: packages"]
fn files_of_the_release_agree_with_each_other() {
    let file = |name: &str| repository_file("target/packages").join(name);
    let sums = fs::read_to_string(file("SHA256SUMS")).unwrap();
    let krew: Value = serde_saphyr::from_str(&fs::read_to_string(file("krew.yaml")).unwrap()).unwrap();
    let release =
        concat!(env!("CARGO_PKG_REPOSITORY"), "/releases/download/v", env!("CARGO_PKG_VERSION"), "/");
    for (index, processor) in ["x86_64", "aarch64"].into_iter().enumerate() {
        let name = format!("etcdtop-{VERSION}-{processor}-unknown-linux-gnu");
        let platform = &krew["spec"]["platforms"][index];
        assert_eq!(platform["uri"], format!("{release}{name}.tar.gz"));
        assert!(sums.contains(&format!("{}  {name}.tar.gz\n", platform["sha256"].as_str().unwrap())));
        let text = fs::read_to_string(file(&format!("{name}.cdx.json"))).unwrap();
        let sbom: Value = serde_json::from_str(&text).unwrap();
        let listed = column(&sbom["components"], "name");
        assert!(["etcd-client", "ring", "glibc"].iter().all(|name| listed.contains(name)), "{listed:?}");
        assert!(!listed.contains(&"insta") && !text.contains(env!("CARGO_MANIFEST_DIR")));
    }
}

#[test]
#[ignore = "make test-dist: packages"]
fn download_is_within_its_budget() {
    let file = format!("target/packages/etcdtop-{VERSION}-x86_64-unknown-linux-gnu.tar.xz");
    let size = repository_file(&file).metadata().unwrap().len();
    assert!(size <= 8_000_000, "the download has {size} bytes");
}
