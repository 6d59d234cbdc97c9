//! The pictures of triage and defragmentation. The dashboard runs on the first host of `make staging`.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use color_eyre::Result;
use color_eyre::eyre::{OptionExt, bail};
use rustix::process::{Pid, Signal, kill_process};

use super::session::{Session, pause};
use crate::run::program;

const START: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tools/staging/start");
const ON: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tools/staging/on");
const MEMBERS: usize = 3;

/// More than half of the db becomes reclaimable. The second burst stays, because the data in use makes the
/// stall. The API server would compact only after several minutes.
const FRAGMENT_DB: &str = r#"
burst 200
repair burst
burst 150
revision=$(etcdctl get / --write-out=fields | sed -n 's/^"Revision" : //p')
etcdctl compaction --physical --command-timeout=60s "$revision"
"#;

/// The hosts are removed when this is dropped.
struct StagingHosts {
    start_script: Child,
    state_directory: String,
}

impl StagingHosts {
    fn start() -> Result<Self> {
        let state_directory = format!("/run/etcdtop-screenshots-{}", std::process::id());
        // With setpriv, staging also stops if this program is killed.
        let start_script = Command::new("setpriv")
            .args(["--pdeathsig", "TERM", START])
            .env("STAGING_DIR", &state_directory)
            .env("STAGING_PROGRAM", program()?)
            .stdin(Stdio::null())
            .spawn()?;
        let mut hosts = Self { start_script, state_directory };
        // The script has its own timeout.
        while !Path::new(&hosts.state_directory).join("ready").exists() {
            if let Some(status) = hosts.start_script.try_wait()? {
                bail!("staging did not start ({status}): the reason is above");
            }
            pause(1);
        }
        Ok(hosts)
    }

    /// The script sees only the files and the processes of its host.
    fn run(&self, host: u8, script: &str) -> Result<()> {
        let status = Command::new(ON)
            .arg(host.to_string())
            .args(["bash", "-ec", script])
            .env("STAGING_DIR", &self.state_directory)
            .stdin(Stdio::null())
            .status()?;
        if !status.success() {
            bail!("this failed on host {host} ({status}): {script}");
        }
        Ok(())
    }

    fn open_dashboard(&self, columns: u16, rows: u16) -> Result<Session> {
        let state = format!("STAGING_DIR={}", self.state_directory);
        // `on` clears the environment.
        let args = [state.as_str(), ON, "1", "env", "ETCDTOP_THEME=dark", "TZ=UTC", "etcdtop"];
        let session = Session::start_through("env", columns, rows, &args)?;
        session.wait_healthy(MEMBERS, 60)?;
        Ok(session)
    }
}

impl Drop for StagingHosts {
    fn drop(&mut self) {
        // After the exit of the script, another process can have its id.
        if matches!(self.start_script.try_wait(), Ok(None)) {
            let _ = kill_process(Pid::from_child(&self.start_script), Signal::TERM);
            let _ = self.start_script.wait();
        }
    }
}

/// A member hangs and recovers. Then the user looks back.
fn hung_member(hosts: &StagingHosts, directory: &Path) -> Result<()> {
    let mut s = hosts.open_dashboard(120, 34)?;
    pause(30);
    let from = Instant::now();
    pause(2);
    hosts.run(3, "pkill -STOP --exact etcd")?;
    s.wait("hung", 20)?;
    let hung_at = Instant::now();
    s.wait("next  ", 10)?;
    pause(8);
    hosts.run(3, "pkill -CONT --exact etcd")?;
    s.wait_healthy(MEMBERS, 30)?;
    pause(2);
    s.save_animation(directory, "hung-animated", from)?;
    // Two steps of 10 s then lead to the middle of the hang.
    std::thread::sleep(Duration::from_secs(24).saturating_sub(hung_at.elapsed()));
    for _ in 0..2 {
        s.keys(",")?;
        pause(1);
    }
    s.wait("back to now", 10)?;
    s.wait("2 of 3 members", 10)?;
    s.save_screenshot(directory, "look-back")?;
    s.quit()
}

/// Load and Members, while the API server lists large objects in a loop.
fn heavy_reader(hosts: &StagingHosts, directory: &Path) -> Result<()> {
    let mut s = hosts.open_dashboard(120, 40)?;
    // The chart needs a quiet time before the load.
    pause(10);
    hosts.run(1, "heavy-reader")?;
    s.show("3")?;
    // The rates of calls are averages of this time.
    pause(30);
    s.wait("kube-apiserver (pid", 20)?;
    s.save_screenshot(directory, "load")?;
    s.show("2")?;
    // Moves down to the row whose chart shows the start of the load.
    for _ in 0..20 {
        if s.text().contains("╭ Client reads") {
            break;
        }
        s.keys("j")?;
        pause(1);
    }
    s.wait("╭ Client reads", 5)?;
    s.save_screenshot(directory, "members")?;
    hosts.run(1, "repair heavy-reader")?;
    s.quit()
}

/// Before, during and after a rolling defragmentation.
fn rolling_defragmentation(hosts: &StagingHosts, directory: &Path) -> Result<()> {
    // A dashboard that sees the bursts would warn of the growth.
    hosts.run(1, FRAGMENT_DB)?;
    let mut s = hosts.open_dashboard(120, 34)?;
    s.wait("is reclaimable", 60)?;
    pause(10);
    let name = s.text().split_whitespace().nth(1).ok_or_eyre("the screen has no name")?.to_owned();
    s.keys("D")?;
    s.wait("enter defragment", 30)?;
    s.save_screenshot(directory, "plan")?;
    s.keys(&name)?;
    pause(1);
    let from = Instant::now();
    pause(2);
    s.keys("\r")?;
    s.wait("esc close", 120)?;
    s.wait("done in ", 5)?;
    pause(1);
    s.save_animation(directory, "defragmentation-animated", from)?;
    s.save_screenshot(directory, "defragmentation")?;
    s.quit()
}

/// The Log, while the disk of this host is slow.
fn slow_disk(hosts: &StagingHosts, directory: &Path) -> Result<()> {
    let mut s = hosts.open_dashboard(120, 40)?;
    s.show("4")?;
    hosts.run(1, "slow-disk 1")?;
    pause(20);
    s.wait("slow fdatasync", 30)?;
    s.save_screenshot(directory, "log")?;
    s.quit()
}

pub fn save_screenshots(directory: &Path) -> Result<()> {
    let hosts = StagingHosts::start()?;
    // The order matters. Load would list the bursts as slow requests, and a fault stays in the next pictures.
    heavy_reader(&hosts, directory)?;
    rolling_defragmentation(&hosts, directory)?;
    hung_member(&hosts, directory)?;
    slow_disk(&hosts, directory)
}
