//! Screenshots of real runs: `make screenshots`. Starts a real cluster with `etcdtop lab`, uses the dashboard in a
//! pseudo terminal like a user, and writes the screens as SVG. `make incident` records the included incident in the
//! same way.

use std::fmt::Write as _;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use color_eyre::Result;
use color_eyre::eyre::{OptionExt, bail};
use rustix::process::Signal;

#[allow(dead_code)]
#[path = "../support/run.rs"]
mod run;
mod svg;
use run::{Run, program};

/// The dashboard in a pseudo terminal.
struct Session {
    run: Run,
    columns: u16,
    rows: u16,
}

impl Session {
    fn start(columns: u16, rows: u16, args: &[&str]) -> Result<Self> {
        Ok(Self { run: Run::start_with_size(&program()?, args, columns, rows)?, columns, rows })
    }

    fn keys(&mut self, keys: &str) -> Result<()> {
        self.run.write(keys)
    }

    fn screen(&self) -> vt100::Parser {
        let mut parser = vt100::Parser::new(self.rows, self.columns, 0);
        parser.process(&self.run.output());
        parser
    }

    fn text(&self) -> String {
        self.screen().screen().contents()
    }

    fn wait(&self, what: &str, seconds: u64) -> Result<()> {
        let deadline = Instant::now() + Duration::from_secs(seconds);
        while !self.text().contains(what) {
            if Instant::now() > deadline {
                bail!("timed out waiting for {what:?} on the screen:\n{}", self.text());
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    }

    fn save_screenshot(&self, folder: &Path, name: &str) -> Result<()> {
        let path = folder.join(format!("{name}.svg"));
        std::fs::write(&path, svg::picture(self.screen().screen()))?;
        eprintln!("{}", path.display());
        Ok(())
    }

    /// Saves what the screen has shown since `from`, with at most two frames per second.
    fn save_animation(&self, folder: &Path, name: &str, from: Instant) -> Result<()> {
        const STEP: Duration = Duration::from_millis(500);
        /// The last frame stays, so that it can be read.
        const PAUSE: Duration = Duration::from_secs(5);
        let mut parser = vt100::Parser::new(self.rows, self.columns, 0);
        let mut frames: Vec<(Duration, svg::Frame)> = Vec::new();
        for (at, bytes) in self.run.output_over_time() {
            let at = at.saturating_duration_since(from);
            if !at.is_zero() && frames.last().is_none_or(|(last, _)| at >= *last + STEP) {
                let start = if frames.is_empty() { Duration::ZERO } else { at };
                frames.push((start, svg::frame(parser.screen())));
            }
            parser.process(&bytes);
        }
        frames.push((from.elapsed(), svg::frame(parser.screen())));
        let path = folder.join(format!("{name}.svg"));
        std::fs::write(&path, svg::animation((self.rows, self.columns), &frames, from.elapsed() + PAUSE))?;
        eprintln!("{}", path.display());
        Ok(())
    }

    fn quit(mut self) -> Result<()> {
        self.keys("\x1b\x1b")?;
        self.keys("q")?;
        self.run.wait_for_exit()
    }
}

/// The process ids of the members of a lab.
fn members_of(lab: u32) -> Vec<i32> {
    let children = std::fs::read_dir(format!("/proc/{lab}/task")).into_iter().flatten().flatten();
    let is_member = |pid: &i32| {
        std::fs::read_to_string(format!("/proc/{pid}/cmdline")).is_ok_and(|args| args.contains("--data-dir="))
    };
    children
        .filter_map(|task| std::fs::read_to_string(task.path().join("children")).ok())
        .flat_map(|line| line.split_whitespace().filter_map(|p| p.parse().ok()).collect::<Vec<i32>>())
        .filter(is_member)
        .collect()
}

fn signal(pid: i32, signal: Signal) -> Result<()> {
    let pid = rustix::process::Pid::from_raw(pid).ok_or_eyre("no such process")?;
    Ok(rustix::process::kill_process(pid, signal)?)
}

/// Waits between two keys, like a user.
fn pause(seconds: u64) {
    std::thread::sleep(Duration::from_secs(seconds));
}

/// Records the incident that is included in the program: NOSPACE, a wrong action, and the recovery.
fn incident(file: &str) -> Result<()> {
    // The program in the pseudo terminal has another working directory.
    let file = std::path::absolute(file)?;
    let file = file.to_str().ok_or_eyre("the file name is not valid UTF-8")?;
    let mut s = Session::start(120, 40, &["lab", "nospace-returns", "--record", file])?;
    s.wait("3 hints left", 60)?;
    pause(8);
    s.keys("3")?;
    pause(5);
    s.keys("1")?;
    pause(2);
    // The wrong action, twice.
    for _ in 0..2 {
        s.keys("A")?;
        s.wait("disarm the alarm with etcdctl", 5)?;
        pause(1);
        s.keys("\r")?;
        s.wait("the alarm was disarmed while", 20)?;
        pause(8);
    }
    s.keys("R")?;
    s.wait("f1 checks", 10)?;
    pause(3);
    for keys in ["lab", "\t", "\r"] {
        s.keys(keys)?;
        std::thread::sleep(Duration::from_millis(400));
    }
    s.wait("SOLVED", 90)?;
    pause(15);
    s.keys("7")?;
    pause(2);
    s.quit()
}

/// Screenshots of a scenario, of the internals, and of a replay.
fn lab(folder: &Path) -> Result<()> {
    let mut s = Session::start(120, 40, &["lab", "watcher", "--seed", "1"])?;
    s.wait("3 hints left", 60)?;
    s.keys("9")?;
    s.wait("REVISIONS", 5)?;
    pause(3);
    s.save_screenshot(folder, "internals-120x40")?;
    s.quit()?;
    let mut s = Session::start(80, 24, &["lab", "leader-crash", "--seed", "1"])?;
    s.wait("3 hints left", 60)?;
    s.keys("i")?;
    pause(2);
    s.save_screenshot(folder, "coach-80x24")?;
    s.quit()?;
    let mut s = Session::start(120, 40, &["replay"])?;
    s.wait("REPLAY", 10)?;
    for _ in 0..6 {
        s.keys("]")?;
        std::thread::sleep(Duration::from_millis(300));
    }
    s.keys(" ")?;
    pause(1);
    s.save_screenshot(folder, "replay-120x40")?;
    s.quit()
}

/// A lab without a dashboard.
struct Lab {
    child: std::process::Child,
    /// Separated by commas.
    endpoints: String,
}

impl Lab {
    fn start(args: &[&str]) -> Result<Self> {
        let mut child = std::process::Command::new(program()?)
            .args(["lab", "--no-dashboard"])
            .args(args)
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?;
        let mut endpoints = String::new();
        BufReader::new(child.stdout.take().ok_or_eyre("no output")?).read_line(&mut endpoints)?;
        Ok(Self { child, endpoints: endpoints.trim().to_owned() })
    }

    fn pid(&self) -> Result<i32> {
        Ok(i32::try_from(self.child.id())?)
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        for member in members_of(self.child.id()) {
            let _ = signal(member, Signal::CONT);
        }
        let _ = self.pid().and_then(|pid| signal(pid, Signal::TERM));
        let _ = self.child.wait();
    }
}

/// Six contexts: a full cluster, a cluster with a hung member, an unreachable cluster, and healthy clusters of several
/// versions.
fn fleet(folder: &Path) -> Result<()> {
    let labs = [
        ("payments", Lab::start(&["--members", "3", "--load", "kubernetes", "--quota", "2MiB"])?),
        ("prod-eu1", Lab::start(&["--members", "3", "--load", "kubernetes"])?),
        ("prod-us1", Lab::start(&["--members", "5", "--etcd-version", "3.6"])?),
        ("staging", Lab::start(&["--members", "3", "--etcd-version", "3.5"])?),
        ("ci", Lab::start(&["--members", "1"])?),
    ];
    let mut config = String::from("version = 1\n[contexts.dr-site]\nendpoints = [\"http://127.0.0.1:1\"]\n");
    for (name, lab) in &labs {
        let endpoints = lab.endpoints.replace(',', "\", \"");
        let _ = write!(config, "[contexts.{name}]\nendpoints = [\"{endpoints}\"]\n");
    }
    // The path of the config file is on the screen, so it must be the same in each run.
    let scratch = tempfile::Builder::new().prefix("fleet").rand_bytes(0).tempdir()?;
    let file = scratch.path().join("config.toml");
    std::fs::write(&file, config)?;
    let member =
        *members_of(labs[1].1.child.id()).get(2).ok_or_eyre("the process of the member was not found")?;
    let file = file.to_str().ok_or_eyre("the file name is not valid UTF-8")?;
    let mut s = Session::start(120, 40, &["--all-contexts", "--config", file])?;
    s.wait("READ-ONLY (NOSPACE)", 600)?;
    signal(member, Signal::STOP)?;
    s.wait("hung", 20)?;
    pause(5);
    s.save_screenshot(folder, "fleet-120x40")?;
    s.keys("q")?;
    s.run.wait_for_exit()
}

/// A member hangs and recovers.
fn hung_member(folder: &Path) -> Result<()> {
    let mut s = Session::start(120, 34, &["lab", "--members", "3", "--load", "kubernetes", "--seed", "1"])?;
    s.wait("HEALTHY", 60)?;
    pause(100);
    let from = Instant::now();
    pause(2);
    let member = *members_of(s.run.pid()).get(1).ok_or_eyre("the process of the member was not found")?;
    signal(member, Signal::STOP)?;
    s.wait("hung", 10)?;
    pause(8);
    signal(member, Signal::CONT)?;
    s.wait("3 of 3 members healthy", 20)?;
    pause(2);
    s.save_animation(folder, "hung-animated", from)?;
    pause(20);
    s.keys(",,,")?;
    s.wait("back to now", 10)?;
    pause(1);
    s.save_screenshot(folder, "look-back-120x34")?;
    s.keys("q")?;
    s.run.wait_for_exit()
}

/// A rolling defragmentation of files that have twice the size of their data.
fn rolling_defragmentation(folder: &Path) -> Result<()> {
    let lab = Lab::start(&["--members", "3"])?;
    let endpoints = lab.endpoints.as_str();
    tokio::runtime::Runtime::new()?.block_on(async {
        let all: Vec<_> = endpoints.split(',').collect();
        let mut client = etcd_client::Client::connect(all, None).await?;
        let mut revision = 0;
        for i in 0..700 {
            let value = vec![u8::try_from(i % 251)?; 1 << 20];
            let response = client.put(format!("/demo/{}", i % 350), value, None).await?;
            revision = response.header().map_or(0, etcd_client::ResponseHeader::revision);
        }
        client.compact(revision, Some(etcd_client::CompactionOptions::new().with_physical())).await?;
        color_eyre::eyre::Ok(())
    })?;
    let mut s = Session::start(120, 34, &["--endpoints", endpoints])?;
    s.wait("HEALTHY", 60).or_else(|_| s.wait("WARNING", 5))?;
    pause(10);
    s.keys("D")?;
    s.wait("f1 checks", 10)?;
    s.save_screenshot(folder, "plan-120x34")?;
    let name = format!("{} +2", endpoints.split(',').next().unwrap_or_default());
    s.keys(&name)?;
    pause(1);
    let from = Instant::now();
    pause(2);
    s.keys("\t\r")?;
    s.wait("done in", 120)?;
    pause(1);
    s.save_animation(folder, "defragmentation-animated", from)?;
    s.save_screenshot(folder, "defragmentation-120x34")?;
    s.keys("\x1b")?;
    pause(1);
    s.keys("q")?;
    s.run.wait_for_exit()
}

fn main() -> Result<()> {
    let first = std::env::args().nth(1).unwrap_or_else(|| "screenshots".into());
    if first == "incident" {
        return incident(&std::env::args().nth(2).ok_or_eyre("usage: screenshots incident FILE")?);
    }
    let folder = PathBuf::from(first);
    match std::env::args().nth(2).as_deref() {
        Some("lab") => return lab(&folder),
        Some("fleet") => return fleet(&folder),
        Some("hung") => return hung_member(&folder),
        Some("defragmentation") => return rolling_defragmentation(&folder),
        _ => {}
    }
    std::fs::create_dir_all(&folder)?;

    // A healthy cluster runs for some time first, so that the screens show a history.
    let mut s = Session::start(120, 40, &["lab", "--members", "3", "--load", "kubernetes"])?;
    s.wait("HEALTHY", 60)?;
    let seconds = std::env::var("SCREENSHOT_SECONDS").ok().and_then(|t| t.parse().ok()).unwrap_or(75);
    std::thread::sleep(Duration::from_secs(seconds));
    s.save_screenshot(&folder, "overview-120x40")?;
    for (key, title, name) in [
        ("2", "IDENTITY", "member"),
        ("3", "GROWTH", "storage"),
        ("4", "RTT P99", "raft"),
        ("7", "TIMELINE", "timeline"),
        ("8", "LATENCY P99", "latency"),
    ] {
        s.keys(key)?;
        s.wait(title, 5)?;
        s.save_screenshot(&folder, &format!("{name}-120x40"))?;
    }
    s.keys("s")?;
    s.wait("f1 checks", 5)?;
    s.keys("\x1b[Z\r")?;
    s.wait(": done", 60)?;
    s.keys("6")?;
    s.wait("full", 10)?;
    s.save_screenshot(&folder, "snapshots-120x40")?;
    s.keys("\r")?;
    s.wait("KEYS BY PREFIX", 10)?;
    s.save_screenshot(&folder, "snapshot-120x40")?;
    s.keys("1?")?;
    s.wait("SELECT AND SCROLL", 5)?;
    s.save_screenshot(&folder, "help-120x40")?;
    s.keys("\x1b")?;
    let pids = members_of(s.run.pid());
    let hung = *pids.get(1).ok_or_eyre("the process of the member was not found")?;
    signal(hung, Signal::STOP)?;
    s.wait("DEGRADED", 10)?;
    s.wait("hung", 10)?;
    s.save_screenshot(&folder, "hung-120x40")?;
    signal(*pids.get(2).ok_or_eyre("the process of the third member was not found")?, Signal::KILL)?;
    s.wait("QUORUM LOST 1/3", 20)?;
    s.save_screenshot(&folder, "quorum-lost-120x40")?;
    signal(hung, Signal::CONT)?;
    s.quit()?;

    let mut s =
        Session::start(80, 24, &["lab", "--members", "3", "--load", "kubernetes", "--quota", "4MiB"])?;
    s.wait("HEALTHY", 60)?;
    s.save_screenshot(&folder, "overview-80x24")?;
    s.wait("READ-ONLY (NOSPACE)", 600)?;
    s.wait("puts fail", 10)?;
    s.save_screenshot(&folder, "nospace-80x24")?;
    pause(15);
    s.keys("f")?;
    s.wait("back to now", 10)?;
    pause(1);
    s.save_screenshot(&folder, "finding-chart-80x24")?;
    s.quit()?;
    lab(&folder)?;
    hung_member(&folder)?;
    rolling_defragmentation(&folder)?;
    fleet(&folder)
}
