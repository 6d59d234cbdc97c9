//! Compares the stalls that a plan forecasts with the real ones, at 1 GiB in use.

use color_eyre::Result;
use color_eyre::eyre::{OptionExt, ensure};
use etcdtop::model::Bytes;
use etcdtop::sandbox::{Sandbox, SandboxOptions};
use jiff::Timestamp;
use serde_json::Value;

use super::defrag::{Fill, defrag_command, fragment};
use super::defrag_log::read_stalls;

/// The goal for the second run.
const MAX_FACTOR: f64 = 1.5;

async fn run_etcdtop(cluster: &Sandbox, flag: &str) -> Result<Value> {
    let mut command = defrag_command(cluster)?;
    let output =
        command.args([flag, "-o", "json", "--endpoints", cluster.endpoints()[0].raw()]).output().await?;
    ensure!(output.status.success(), "etcdtop defrag {flag}: {output:?}");
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// Returns seconds, or `None` if the plan has no forecast for this member.
fn forecast(steps: &[Value], member: &str) -> Option<f64> {
    let mut steps = steps.iter().filter(|step| step["action"] == "defragment");
    let step = steps.find(|step| step["title"].as_str().is_some_and(|title| title.contains(member)))?;
    Some(step["took_ms"].as_f64()? / 1e3)
}

#[tokio::main]
pub async fn main() -> Result<()> {
    let options = SandboxOptions {
        launcher: Some(crate::run::program()?.into()),
        quota: Some(Bytes(8 << 30)),
        ..SandboxOptions::default()
    };
    let cluster = Sandbox::start(&options).await?;
    fragment(&cluster, Fill::ONE_GIB_IN_USE).await?;
    for endpoint in cluster.endpoints() {
        // A linearizable read waits until the member has applied all writes.
        etcd_client::Client::connect([endpoint.raw()], None).await?.get("/a", None).await?;
    }
    println!("| run | member | forecast | real stall | factor (goal in run 2: {MAX_FACTOR}) |");
    println!("|---|---|---|---|---|");
    for run in 1..=2 {
        let plan = run_etcdtop(&cluster, "--dry-run").await?;
        let steps = plan["steps"].as_array().ok_or_eyre("the plan has no steps")?;
        let started_at = Timestamp::now();
        run_etcdtop(&cluster, "--yes").await?;
        for (member, stall) in cluster.members().iter().zip(read_stalls(&cluster, started_at)?) {
            let real = stall.duration().as_secs_f64();
            let forecast = forecast(steps, &member.name);
            let factor = forecast.map(|forecast| (forecast / real).max(real / forecast));
            let is_missed = run == 2 && factor.is_none_or(|factor| factor > MAX_FACTOR);
            println!(
                "| {run} | {} | {} | {real:.1} s | {}{} |",
                member.name,
                forecast.map_or("-".into(), |seconds| format!("{seconds:.1} s")),
                factor.map_or("-".into(), |factor| format!("{factor:.2}")),
                if is_missed { " **missed**" } else { "" }
            );
        }
    }
    println!();
    Ok(())
}
