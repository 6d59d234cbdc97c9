//! A guest is Debian under qemu, with its own kernel, systemd and cgroup v2. See README.md.

mod disks;
mod limits;
mod resets;

use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};

use etcdtop::host::binaries::Binaries;
use serde_json::Value;

use crate::host::{CommandOutput, Host, HostBuilder, Network, downloaded, repository_file};
use crate::{allow_slow_programs, column, local_hosts, wait_for};

/// qemu runs on a test host, so that its ports are private, and it ends with the test program.
static MACHINE: LazyLock<Mutex<(Host, Network)>> = LazyLock::new(|| {
    let program = std::env::var("GUEST_PROGRAM").unwrap_or(env!("CARGO_BIN_EXE_etcdtop").into());
    let etcd = Binaries::find(Some("3.6")).unwrap_or_else(|e| panic!("{e}")).etcd;
    assert!(downloaded("guest").exists(), "no guest: run tools/scripts/fetch-hosts-tools guest");
    let network = Network::start();
    let host = HostBuilder::new("qemu", 1)
        .mount(program, "/opt/etcdtop")
        .mount(etcd, "/opt/etcd")
        .mount(downloaded(""), "/opt/cache")
        .mount(repository_file("tests/hosts/guest"), "/opt/guest")
        .mount(repository_file("assets/systemd"), "/opt/units")
        .start(&network);
    Mutex::new((host, network))
});

/// The one guest that runs. Each test gets it in the state after its setup.
struct Guest(MutexGuard<'static, (Host, Network)>);

impl Guest {
    /// Debian's etcd.
    fn with_service() -> Self {
        Self::start("systemd")
    }

    /// The static pod of kubeadm, with a real kubelet and containerd.
    fn with_pod() -> Self {
        Self::start("kubelet")
    }

    fn start(setup: &str) -> Self {
        allow_slow_programs();
        let guest = Self(MACHINE.lock().unwrap_or_else(PoisonError::into_inner));
        if !guest.is_saved("disks") {
            guest.control("build /opt/etcdtop /opt/etcd /opt/units /opt/cache/kubernetes/bin/kube{let,adm}");
            guest.boot("start");
            guest.run("setup disks");
            guest.control("save disks");
        }
        if !guest.is_saved(setup) {
            guest.boot("load disks");
            guest.run(&format!("setup {setup}"));
            guest.wait_for_etcd();
            guest.control(&format!("save {setup}"));
        }
        guest.boot(&format!("load {setup}"));
        guest
    }

    fn is_saved(&self, name: &str) -> bool {
        self.0.0.try_run(&format!("test -d {name}")).code == Some(0)
    }

    fn try_control(&self, arguments: &str) -> CommandOutput {
        let kvm = u8::from(std::env::var("GUEST_KVM").is_ok_and(|value| value == "1"));
        self.0.0.try_run(&format!("GUEST_CACHE=/opt/cache GUEST_KVM={kvm} /opt/guest/guest {arguments}"))
    }

    #[track_caller]
    fn control(&self, arguments: &str) {
        self.try_control(arguments).expect_code(0);
    }

    fn boot(&self, arguments: &str) {
        self.control(arguments);
        self.wait_until("true");
    }

    /// Runs a line of bash as root. The command may fail.
    fn try_run(&self, line: &str) -> CommandOutput {
        self.try_control(&format!("run -n 'set -eo pipefail; {}'", line.replace('\'', r"'\''")))
    }

    #[track_caller]
    fn run(&self, line: &str) -> String {
        self.try_run(line).expect_code(0).out
    }

    #[track_caller]
    fn wait_until(&self, line: &str) {
        wait_for(line, || self.try_run(line).into_result());
    }

    fn wait_for_etcd(&self) {
        // The pod has TLS on the port for clients.
        self.wait_until(
            "for port in 2379 2381; do busybox wget -qO- 127.0.0.1:$port/health && exit; done; false",
        );
    }

    /// Starts a client with five writes per second.
    fn start_load(&self) {
        self.run("systemd-run --unit load -p Restart=always load");
    }

    fn put_megabytes(&self, count: u32, flags: &str) {
        let put = format!("etcdctl {flags} --dial-timeout 60s --command-timeout 60s put large$i");
        self.run(&format!("for i in $(seq {count}); do head -c 1000000 /dev/zero | {put}; done"));
    }

    fn diagnose(&self) -> Value {
        let mut report = self.try_run("etcdtop diagnose --for 10s -o json").json();
        // They make a failed assertion too long to read.
        report["signals"].take();
        report
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.0.0.try_run("tail -n 15 qemu.log console.log"));
            eprintln!("{}", self.try_run("journalctl --lines 20 | cut -c 1-300"));
        }
        self.try_control("kill");
    }
}

/// Returns the findings that are more than a note.
fn problems(report: &Value) -> impl Iterator<Item = &Value> {
    report["findings"].as_array().unwrap().iter().filter(|finding| finding["severity"] != "note")
}

/// An emulator can be slow, so a finding about a latency is no error.
fn expect_healthy(guest: &Guest, installation: &str, data_dir: &str) {
    guest.start_load();
    let report = guest.diagnose();
    assert_eq!(report["installation"], installation, "{report:#}");
    let host = &local_hosts(&report)[0];
    assert_eq!(host["pid"].to_string(), guest.run("pgrep --exact etcd"), "{report:#}");
    assert_eq!([&host["data_dir"], &host["file_system"]], [data_dir, "ext4"], "{report:#}");
    assert!(host["disk_busy"].is_number(), "{report:#}");
    assert!(host["cpu_limit"].is_null(), "{report:#}");
    assert!(!column(&report["findings"], "severity").contains(&"critical"), "{report:#}");
    assert!(problems(&report).all(|finding| finding["culprit"].is_null()), "{report:#}");
    assert_eq!(report["kernel_messages"], serde_json::json!([]), "{report:#}");
}

#[test]
#[ignore = "make test-guest: qemu"]
fn service_is_healthy() {
    expect_healthy(&Guest::with_service(), "systemd", "/var/lib/etcd/default");
}

#[test]
#[ignore = "make test-guest: qemu"]
fn pod_is_healthy() {
    expect_healthy(&Guest::with_pod(), "kubeadm", "/var/lib/etcd");
}
