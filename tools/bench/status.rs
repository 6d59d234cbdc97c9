//! Compares `endpoint status --cluster` and `status` with that command of etcdctl, on three idle members of this host.

use std::process::Command;
use std::time::Instant;

use color_eyre::Result;
use color_eyre::eyre::ensure;
use etcdtop::sandbox::{Sandbox, SandboxOptions};
use itertools::Itertools;

use crate::run::{program, quantile_of};

const RUNS: usize = 101;

pub fn run_milliseconds(command: &mut Command) -> Result<f64> {
    let started_at = Instant::now();
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(started_at.elapsed().as_secs_f64() * 1e3)
}

#[tokio::main]
pub async fn main() -> Result<()> {
    let options = SandboxOptions { launcher: Some(program()?.into()), ..SandboxOptions::default() };
    let cluster = Sandbox::start(&options).await?;
    let endpoints = cluster.endpoints().iter().join(",");
    let home = tempfile::tempdir()?;

    let mut etcdctl = Command::new(&cluster.binaries().etcdctl);
    etcdctl.args(["--endpoints", &endpoints, "endpoint", "status", "--cluster"]);
    for (line, goal) in [("endpoint status --cluster", 0.5), ("status", 1.0)] {
        let mut etcdtop = Command::new(program()?);
        etcdtop.args(["--endpoints", &endpoints]).args(line.split(' '));
        for directory in ["XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_STATE_HOME"] {
            etcdtop.env(directory, home.path());
        }
        let mut peer_times = Vec::new();
        let mut own_times = Vec::new();
        for _ in 0..RUNS {
            peer_times.push(run_milliseconds(&mut etcdctl)?);
            own_times.push(run_milliseconds(&mut etcdtop)?);
        }
        let peer = quantile_of(peer_times, 0.5);
        let own = quantile_of(own_times, 0.5);
        println!("| {line} | {peer:.1} ms | {own:.1} ms: ratio {:.2} | ratio {goal} |", own / peer);
    }
    Ok(())
}
