//! Measures etcdtop and compares it with htop and btop: `make bench`. Prints a Markdown table.
//!
//! Everything is measured from outside: bytes that arrive at a pseudo terminal, CPU and memory from /proc, and calls of
//! write(2) with strace if it is installed.

use std::time::{Duration, Instant};

use color_eyre::Result;
use color_eyre::eyre::OptionExt;
use etcdtop::sandbox::{Sandbox, SandboxOptions};

use crate::run::{COLUMNS, ROWS, Run, cpu_seconds, program, quantile_of};

/// The cost of an idle program.
pub(super) struct Idle {
    bytes_per_second: f64,
    pub(super) cpu_percent: f64,
    pub(super) memory: f64,
}

pub(super) fn idle(run: &Run, seconds: u32) -> Result<Idle> {
    let (bytes, cpu) = (run.bytes(), run.cpu()?);
    std::thread::sleep(Duration::from_secs(seconds.into()));
    let span = f64::from(seconds);
    #[allow(clippy::cast_precision_loss)]
    let written = (run.bytes() - bytes) as f64;
    Ok(Idle {
        bytes_per_second: written / span,
        cpu_percent: (run.cpu()? - cpu) / span * 100.0,
        memory: run.memory()?,
    })
}

/// Types two keys in turn. Returns the time from each key to the repaint, in milliseconds.
pub(super) fn key_latencies(run: &mut Run, keys: [&str; 2]) -> Result<Vec<f64>> {
    let mut latencies = Vec::new();
    for key in keys.repeat(100) {
        latencies.push(run.key(key)?.as_secs_f64() * 1e3);
        std::thread::sleep(Duration::from_millis(37));
    }
    Ok(latencies)
}

/// The number of write(2) calls to the terminal per frame, measured with strace.
fn writes_per_frame(pid: u32) -> Option<f64> {
    let dir = tempfile::tempdir().ok()?;
    let log = dir.path().join("trace");
    let mut strace = std::process::Command::new("strace")
        .args([
            "-f",
            "-e",
            "trace=write,writev",
            "-e",
            "write=1",
            "-o",
            log.to_str()?,
            "-p",
            &pid.to_string(),
        ])
        .stdout(std::process::Stdio::null())
        .stderr(std::process::Stdio::null())
        .spawn()
        .ok()?;
    std::thread::sleep(Duration::from_secs(10));
    let strace_pid = rustix::process::Pid::from_raw(i32::try_from(strace.id()).ok()?)?;
    rustix::process::kill_process(strace_pid, rustix::process::Signal::INT).ok()?;
    strace.wait().ok()?;
    let text = std::fs::read_to_string(&log).ok()?;
    let writes = text.lines().filter(|l| l.contains("write(1,")).count();
    let frames = text.lines().filter(|l| l.contains("write(1,") && l.contains("2026h")).count();
    #[allow(clippy::cast_precision_loss)]
    (frames > 0).then(|| writes as f64 / frames as f64)
}

/// The time to the first frame in milliseconds: the median of several starts.
fn first_frame(program: &str, args: &[&str], text: &str) -> Result<f64> {
    let time = |_| Ok(Run::start(program, args)?.wait(text, Duration::from_secs(5))?.as_secs_f64() * 1e3);
    Ok(quantile_of((0..11).map(time).collect::<Result<_>>()?, 0.5))
}

/// The first frame and the idle cost of another monitor. `None` if it is not installed.
fn measure_monitor(program: &str, args: &[&str], text: &str, seconds: u32) -> Result<Option<(f64, Idle)>> {
    if Run::start(program, args).is_err() {
        eprintln!("bench: {program} is not installed, so the table has no values for it");
        return Ok(None);
    }
    let first = first_frame(program, args, text)?;
    let run = Run::start(program, args)?;
    std::thread::sleep(Duration::from_secs(5));
    Ok(Some((first, idle(&run, seconds)?)))
}

/// Returns the result of `work`, and the mean CPU use of a member during it, in percent of a core.
fn with_member_cpu<T>(cluster: &Sandbox, work: impl FnOnce() -> Result<T>) -> Result<(T, f64)> {
    let (started_at, before) = (Instant::now(), mean_cpu_seconds(cluster)?);
    let result = work()?;
    Ok((result, (mean_cpu_seconds(cluster)? - before) / started_at.elapsed().as_secs_f64() * 100.0))
}

fn mean_cpu_seconds(cluster: &Sandbox) -> Result<f64> {
    let (mut sum, mut count) = (0.0, 0.0);
    for member in cluster.members() {
        sum += cpu_seconds(member.pid().ok_or_eyre("a member has stopped")?)?;
        count += 1.0;
    }
    Ok(sum / count)
}

/// Returns the CPU use of htop and of the Host screen beside 1,000 more processes, in percent of a core.
fn host_screen_cpu(etcdtop: &str, endpoints: &str, seconds: u32) -> Result<(Option<f64>, f64)> {
    // They exit when the pipe closes.
    let (reader, _writer) = std::io::pipe()?;
    for _ in 0..1_000 {
        std::process::Command::new("cat").stdin(reader.try_clone()?).spawn()?;
    }
    let htop = match Run::start("htop", &["-d", "10"]) {
        Ok(htop) => Some(idle(&htop, seconds)?.cpu_percent),
        Err(_) => None,
    };
    let mut run = Run::start(etcdtop, &["--endpoints", endpoints])?;
    run.wait("HEALTHY", Duration::from_secs(10))?;
    run.write("8")?;
    run.wait("WRITES", Duration::from_secs(10))?;
    Ok((htop, idle(&run, seconds)?.cpu_percent))
}

pub fn main() -> Result<()> {
    let etcdtop = program()?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let cluster = runtime.block_on(Sandbox::start(&SandboxOptions {
        launcher: Some(etcdtop.clone().into()),
        ..SandboxOptions::default()
    }))?;
    let endpoints: Vec<_> = cluster.endpoints().iter().map(ToString::to_string).collect();
    let endpoints = endpoints.join(",");
    let seconds = std::env::var("BENCH_SECONDS").ok().and_then(|s| s.parse().ok()).unwrap_or(60);
    eprintln!("bench: etcd {}, {seconds} s of idling each", cluster.binaries().version);

    let etcdtop_first = first_frame(&etcdtop, &["--endpoints", "127.0.0.1:1"], "etcdtop")?;

    let mut run = Run::start(&etcdtop, &["--endpoints", &endpoints])?;
    let verdict_after = run.wait("HEALTHY", Duration::from_secs(10))?;
    std::thread::sleep(Duration::from_secs(12));
    let (etcdtop_idle, polled_percent) = with_member_cpu(&cluster, || idle(&run, seconds))?;
    let writes = writes_per_frame(run.pid());

    // Suspend a member. Measure the time until etcdtop shows it as hung, and the response time to keys.
    let suspended_at = Instant::now();
    cluster.suspend(1)?;
    let hung_after = run
        .wait("no response for", Duration::from_secs(10))
        .map(|at| (run.started + at).duration_since(suspended_at).as_secs_f64())?;
    let latencies = key_latencies(&mut run, ["2", "1"])?;
    cluster.resume(1)?;
    drop(run);

    let btop = measure_monitor("btop", &["--utf-force"], "cpu", seconds)?;
    let (htop, unpolled_percent) =
        with_member_cpu(&cluster, || measure_monitor("htop", &["-d", "10"], "Tasks", seconds))?;
    let unpolled = if htop.is_some() { format!("{unpolled_percent:.2}%") } else { "-".into() };
    let monitors = [htop, btop];
    let monitor_values = |f: &dyn Fn(&(f64, Idle)) -> String| {
        monitors.each_ref().map(|monitor| monitor.as_ref().map_or_else(|| "-".into(), f)).join(" | ")
    };
    println!("| what | htop | btop (every 2 s) | etcdtop | budget |");
    println!("|---|---|---|---|---|");
    println!(
        "| first frame, cluster unreachable | {} | {etcdtop_first:.0} ms | 0.2 times htop |",
        monitor_values(&|t| format!("{:.0} ms", t.0))
    );
    println!(
        "| bytes to the terminal a second, {COLUMNS}x{ROWS}, 3 idle members, 1 Hz | {} | {:.0} | htop |",
        monitor_values(&|t| format!("{:.0}", t.1.bytes_per_second)),
        etcdtop_idle.bytes_per_second
    );
    println!(
        "| CPU, same, /metrics scraped | {} | {:.2}% | htop |",
        monitor_values(&|t| format!("{:.2}%", t.1.cpu_percent)),
        etcdtop_idle.cpu_percent
    );
    println!(
        "| memory, same | {} | {:.1} MiB | 25 MiB |",
        monitor_values(&|t| format!("{:.1} MiB", t.1.memory)),
        etcdtop_idle.memory
    );
    println!(
        "| key to repaint, a member stopped: p50, p99 | - | - | {:.1} ms, {:.1} ms | 5 ms |",
        quantile_of(latencies.clone(), 0.5),
        quantile_of(latencies, 0.99)
    );
    println!("| CPU of each idle member | {unpolled} | - | {polled_percent:.2}% | - |");
    println!("| from the start to the verdict | - | - | {:.2} s | 1 s |", verdict_after.as_secs_f64());
    println!("| a suspended member is shown as hung | - | - | {hung_after:.1} s | 2.5 s |");
    println!(
        "| write(2) calls a frame | - | - | {} | 1 |",
        writes.map_or_else(|| "strace is not installed".into(), |w| format!("{w:.1}"))
    );
    let (htop, own) = host_screen_cpu(&etcdtop, &endpoints, seconds)?;
    let htop = htop.map_or("-".into(), |percent| format!("{percent:.2}%"));
    println!("| CPU, the Host screen with 1,000 processes | {htop} | - | {own:.2}% | htop |");
    Ok(())
}
