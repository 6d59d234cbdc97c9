//! Runs one step of a sequence, like a user who confirms every plan that is not blocked.

use std::time::{Duration, Instant};

use etcd_client::AlarmAction;
use serde_json::Value;
use tokio::time::timeout_at;

use super::late_move::SlowLeader;
use super::site::Site;
use super::writers::DELETED_PREFIX;
use super::{Operation, Step};
use crate::common::proxy::free_port;

/// While a command runs, the user checks the quorum and repairs all faults at this interval. A command may wait for that.
const REPAIR_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the exit code of the command. Afterwards all members run.
pub async fn run_step(site: &mut Site, step: Step) -> Result<i32, String> {
    let alarm_member = if step.has_nospace { site.hosts[site.voter(0)].id } else { None };
    if let Some(member) = alarm_member {
        site.set_nospace(AlarmAction::Activate, member).await;
    }
    if let Some(fault) = step.fault
        && !step.is_fault_late
    {
        site.inject(fault);
        site.check_quorum().await?;
    }
    let mut slow_leader = SlowLeader::default();
    if step.has_slow_leader() {
        slow_leader.start(site, step.fault_delay()).await;
    }
    let file = site.job.directory().join(format!("{}.db", jiff::Timestamp::now().as_nanosecond()));
    let file = file.to_str().unwrap();
    let line = format!("{} --endpoints={} --command-timeout=2s", command(site, step, file), site.endpoints());
    let args: Vec<_> = line.split(' ').collect();
    // Without --dry-run, a blocked command waits for half a minute.
    let planned = site.job.run(&[&args[..], &["--dry-run"]].concat()).await;
    let mut code = check_exit(&line, planned.code, &planned.err)?;
    if code == 0 {
        code = match run_command(site, &args, step, &slow_leader).await? {
            Some(code) => code,
            None => run_command(site, &args, step.repeated(), &slow_leader).await?.unwrap(),
        };
    }
    site.check_quorum().await?;
    slow_leader.stop().await;
    site.repair();
    site.check_members().await?;
    if step.operation == Operation::Restore && code == 0 {
        restore(site, file).await?;
    }
    if let Some(member) = alarm_member {
        site.set_nospace(AlarmAction::Deactivate, member).await;
    }
    Ok(code)
}

fn command(site: &mut Site, step: Step, file: &str) -> String {
    let index = match step.operation {
        Operation::Add | Operation::AddVoter => site.add_host(),
        _ => site.voter(step.member),
    };
    let (name, host) = (site.name(index), &site.hosts[index]);
    match step.operation {
        Operation::Compact => "compact --keep=0 --yes".into(),
        Operation::Defragment => {
            let flag = step.move_leader().map_or_default(|value| format!(" --move-leader={value}"));
            format!("defrag{flag} --wait=0s --yes")
        }
        Operation::MoveLeader => format!("move-leader {name} --yes"),
        Operation::Delete => format!("delete {DELETED_PREFIX} --prefix --yes"),
        Operation::Disarm => "alarms disarm --yes".into(),
        Operation::RecoverNoSpace => "recover nospace --keep=0 --yes".into(),
        Operation::Restore => format!("snapshot save {file}"),
        Operation::Add => format!("member add {name} --peer-urls={} --yes", host.peer_url),
        Operation::AddVoter => format!("member add {name} --peer-urls={} --voter --yes", host.peer_url),
        Operation::Remove => format!("member remove {name} --confirm={name}"),
        Operation::Replace => format!("member replace {name} --confirm={:x}", host.id.unwrap()),
        // The only voter would be down while it moves to the new URL.
        Operation::Update if site.voters().len() == 1 => "compact --keep=0 --yes".into(),
        Operation::Update => {
            format!("member update {name} --peer-urls=http://127.0.0.1:{} --yes", free_port())
        }
        Operation::RecoverQuorum => {
            format!("recover quorum --name={name} --data-dir={} --confirm={name}", site.data_directory(index))
        }
    }
}

/// Any result is allowed, except a panic. A command line that is not understood would test nothing.
fn check_exit(line: &str, code: i32, messages: &str) -> Result<i32, String> {
    println!("  exit {code}: {line}: {}", messages.lines().last().unwrap_or_default());
    if !(0..=5).contains(&code) || messages.contains("panicked") || messages.contains("--help") {
        return Err(format!("etcdtop {line}: exit {code}: {messages}"));
    }
    Ok(code)
}

/// Returns the exit code, or `None` if the step has killed etcdtop.
async fn run_command(
    site: &mut Site,
    args: &[&str],
    step: Step,
    slow_leader: &SlowLeader,
) -> Result<Option<i32>, String> {
    let (mut running, deadline) = (site.job.start(args), Instant::now() + site.timeout);
    let mut late_fault = if step.is_fault_late { step.fault } else { None };
    // The first event comes when the plan is made. Until then the fault stays.
    let mut repair_at = deadline;
    loop {
        let event = tokio::select! {
            event = timeout_at(repair_at.into(), running.next_event()) => event,
            () = slow_leader.wait_for_fault_time() => {
                if let Some(fault) = late_fault.take() {
                    site.inject(fault);
                    repair_at = Instant::now() + REPAIR_INTERVAL;
                }
                continue;
            }
        };
        let Ok(event) = event else {
            if Instant::now() >= deadline {
                running.child.start_kill().unwrap();
                return Err(format!("etcdtop {args:?} does not end: {}", running.wait_for_exit().await.2));
            }
            site.check_quorum().await?;
            site.repair();
            repair_at = Instant::now() + REPAIR_INTERVAL;
            continue;
        };
        let Some(event) = event else { break };
        repair_at = repair_at.min(Instant::now() + REPAIR_INTERVAL);
        match event["event"].as_str() {
            Some("planned") if step.operation == Operation::Delete => {
                site.writers.is_deletion_announced |= event["steps"].to_string().contains(DELETED_PREFIX);
            }
            Some("step_started") => {
                if !step.has_slow_leader()
                    && let Some(fault) = late_fault.take()
                {
                    site.inject(fault);
                }
                if event["step"].as_u64() == step.killed_at {
                    running.child.kill().await.unwrap();
                    return Ok(None);
                }
            }
            _ => {}
        }
    }
    let (code, _, messages) = running.wait_for_exit().await;
    check_exit(&args.join(" "), code, &messages).map(Some)
}

async fn restore(site: &mut Site, file: &str) -> Result<(), String> {
    let metadata: Value = serde_json::from_slice(
        &std::fs::read(etcdtop::snapshot::SnapshotMetadata::path_of(file.as_ref())).unwrap(),
    )
    .unwrap();
    site.stop_for_restore(metadata["revision"].as_i64().unwrap());
    let (peers, endpoints, mut id) = (site.peers(&site.voters()), site.endpoints(), String::new());
    for index in site.voters() {
        let (name, data) = (site.name(index), site.data_directory(index));
        let line = format!(
            "snapshot restore {file} --name={name} --confirm={name} --data-dir={data} --initial-cluster={peers} \
             --endpoints={endpoints} -o json {id}"
        );
        let output = site.job.expect_exit(0, &line.split_whitespace().collect::<Vec<_>>()).await;
        id = format!("--restore-id={}", crate::common::run::json(&output)["restore_id"].as_str().unwrap());
    }
    site.repair();
    site.check_members().await?;
    site.job.run(&["diagnose", "--accept-change", "--endpoints", &endpoints]).await;
    Ok(())
}
