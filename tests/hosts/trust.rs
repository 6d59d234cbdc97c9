//! Attacks by a second user and by a pod on the host of etcdtop. docs/guides/security.md names these tests.

mod files;
pub mod processes;
mod sudo;

use crate::host::Host;
use crate::wait_for;

/// The capabilities of the systemd units. They hide the environment and the open files of other processes.
const AS_TIMER: &str = "setpriv --bounding-set=-all,+dac_override";
/// A system account, `www-data` on Debian.
const AS_USER: &str = "setpriv --reuid=33 --regid=33 --clear-groups";
const SAVE: &str = "etcdtop snapshot save /var/backups/ -o json";

fn start_in_background(host: &Host, command: &str) {
    host.run(&format!("cd /tmp; {command} >>/var/log/others.log 2>&1 &"));
}

/// Starts a one-member cluster without TLS, and waits until it serves clients. `prefix` selects the user or the container.
fn start_other_etcd(host: &Host, prefix: &str, port: u16, flags: &str) {
    let log = host.run("mktemp /var/log/other-XXXX.log");
    let urls = format!(
        "--listen-client-urls=http://0.0.0.0:{port} --advertise-client-urls=http://127.0.0.1:{port} \
         --listen-peer-urls=http://0.0.0.0:1{port}"
    );
    host.run(&format!(
        "cd /tmp; {prefix} etcd --name=other --data-dir=/tmp/data-$$ --unsafe-no-fsync {urls} {flags} >{log} 2>&1 &"
    ));
    wait_for("the other etcd", || {
        host.try_run(&format!("grep 'serving client traffic' {log}")).into_result()
    });
}
