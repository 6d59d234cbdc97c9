//! Guards the speed of `status` and of the idle dashboard by their system calls. Times are too noisy for a test.

use std::time::Duration;

use itertools::Itertools;

use crate::etcd_hosts::EtcdHosts;
use crate::host::{Host, downloaded};
use crate::terminal::HostTerminal;
use crate::wait_for_within;

/// The number of the calls that wait, or manage memory, depends on the load of the machine.
const TRACED_ETCDTOP: &str = "/strace/bin/strace -f -qq -o trace -e trace=%file,%desc,%net,%process -e signal=none \
    -E PATH=$PATH $(command -v etcdtop)";
const UNITS: usize = 200;
/// During these frames, the dashboard still reads the host for the first time.
const START_FRAMES: usize = 16;
const POLLS: usize = 20;

fn start_cluster() -> EtcdHosts {
    let cluster = EtcdHosts::start_on(|host| host.mount(downloaded("strace"), "/strace"), "", 3);
    // The units of the machine would count too.
    cluster.hosts[0].run("[ ! -d /usr/lib/systemd ] || mount -t tmpfs none /usr/lib/systemd");
    cluster
}

fn read_trace(host: &Host) -> Vec<String> {
    let trace = host.run("cat trace");
    trace
        .lines()
        .filter(|line| !line.contains("resumed>") && !line.contains(" epoll_"))
        .map(Into::into)
        .collect()
}

fn count_calls(host: &Host, arguments: &str) -> usize {
    host.run(&format!("{TRACED_ETCDTOP} {arguments}"));
    read_trace(host).len()
}

#[test]
fn status_and_an_idle_poll_need_few_system_calls() {
    let cluster = start_cluster();
    let host = &cluster.hosts[0];
    host.run("etcdtop status");
    let status = count_calls(host, "status");
    let endpoint_status = count_calls(host, "endpoint status --cluster");

    host.run(&format!(
        "mkdir -p /etc/systemd/system; for n in $(seq {UNITS}); do
         printf '[Service]\\nExecStart=/usr/bin/bash\\n' >/etc/systemd/system/other$n.service; done"
    ));
    let per_unit = count_calls(host, "status").saturating_sub(status) / UNITS;

    let terminal = HostTerminal::start(host, TRACED_ETCDTOP);
    terminal.wait_healthy(3);
    let per_poll = wait_for_within(Duration::from_secs(120), "a poll in each second", || {
        let trace = read_trace(host);
        // Each poll has one frame, and a frame is one write.
        let frames =
            trace.iter().positions(|call| call.contains(" write(1, ")).skip(START_FRAMES).collect_vec();
        if frames.len() <= POLLS {
            return Err(format!("{} frames", frames.len()));
        }
        // The two longest polls can have a reading of the host, which comes twice a minute.
        let lengths = frames.array_windows().take(POLLS).map(|[start, end]| end - start);
        Ok(lengths.k_smallest(POLLS - 2).sum::<usize>() / (POLLS - 2))
    });

    // The usual counts are 3,000, 960, 9 and 54.
    assert!(status <= 4_000, "status: {status}");
    assert!(endpoint_status <= 1_450, "endpoint status: {endpoint_status}");
    assert!(per_unit <= 12, "each unit: {per_unit}");
    assert!(per_poll <= 90, "each poll: {per_poll}");
}
