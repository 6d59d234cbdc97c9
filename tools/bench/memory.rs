//! Measures the memory of dashboards that stay open: with the defaults, and with many members and fast polls.

use std::time::Duration;

use color_eyre::Result;
use itertools::Itertools;

use super::keys::start;
use crate::run::Run;

const READINGS: u32 = 6;

#[tokio::main]
pub async fn measure(duration: Duration, programs: &[&str]) -> Result<()> {
    let (_three, of_three, _) = start(3).await?;
    let (_seven, of_seven, _) = start(7).await?;
    let mut dashboards = Vec::new();
    for program in programs {
        let fast = ["--endpoints", &of_seven, "--interval", "250ms"];
        dashboards.push((format!("{program}, 3 members"), Run::start(program, &["--endpoints", &of_three])?));
        dashboards.push((format!("{program}, 7 members, 250 ms"), Run::start(program, &fast)?));
    }
    println!("| minutes | {} |", dashboards.iter().map(|(name, _)| name).join(" | "));
    for reading in 1..=READINGS {
        tokio::time::sleep(duration / READINGS).await;
        let sizes: Vec<_> = dashboards.iter().map(|(_, run)| run.memory()).try_collect()?;
        let minutes = (duration / READINGS * reading).as_secs() / 60;
        println!("| {minutes} | {} |", sizes.iter().map(|size| format!("{size:.1} MiB")).join(" | "));
    }
    Ok(())
}
