//! Runs a program in a pseudo terminal, and measures its output, CPU and memory from outside.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::pty_process::{PtyProcess, size};
use color_eyre::Result;
use color_eyre::eyre::{OptionExt, bail, eyre};
use portable_pty::CommandBuilder;

/// The size of the terminal.
pub const COLUMNS: u16 = 120;
pub const ROWS: u16 = 40;

/// The output of a program in chunks, each with its time.
type Chunks = Vec<(Instant, Vec<u8>)>;

/// A program in a pseudo terminal, and its output.
pub struct Run {
    chunks: Arc<Mutex<Chunks>>,
    pub started: Instant,
    process: PtyProcess,
    _home: tempfile::TempDir,
}

impl Run {
    pub fn start(program: &str, args: &[&str]) -> Result<Self> {
        Self::start_with_size(program, args, COLUMNS, ROWS)
    }

    pub fn start_with_size(program: &str, args: &[&str], columns: u16, rows: u16) -> Result<Self> {
        let mut command = CommandBuilder::new(program);
        command.args(args);
        command.env("TERM", "xterm-256color");
        // This terminal does not report its background.
        command.env("ETCDTOP_THEME", "dark");
        command.env("TZ", "UTC");
        command.env_remove("NO_COLOR");
        // Settings, snapshots and journals must not go into the user's directories.
        let home = tempfile::tempdir()?;
        for directory in ["XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_STATE_HOME"] {
            command.env(directory, home.path());
        }
        let chunks = Arc::new(Mutex::new(Chunks::new()));
        let reader_chunks = Arc::clone(&chunks);
        let process = PtyProcess::spawn(command, size(columns, rows), move |bytes| {
            if let Ok(mut chunks) = reader_chunks.lock() {
                chunks.push((Instant::now(), bytes.to_vec()));
            }
        })?;
        Ok(Self { chunks, started: process.started_at, process, _home: home })
    }

    /// Waits until the output contains a text. Returns the time from the start of the program until then.
    pub fn wait(&self, text: &str, limit: Duration) -> Result<Duration> {
        let needle = text.as_bytes();
        let deadline = Instant::now() + limit;
        loop {
            let mut all = Vec::new();
            for (at, bytes) in self.chunks.lock().map_err(|e| eyre!("{e}"))?.iter() {
                all.extend_from_slice(bytes);
                if all.windows(needle.len()).any(|w| w == needle) {
                    return Ok(*at - self.started);
                }
            }
            if Instant::now() > deadline {
                bail!("{text:?} was not written");
            }
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// All bytes that the program has written.
    pub fn output(&self) -> Vec<u8> {
        self.chunks.lock().map_or_default(|s| s.iter().flat_map(|(_, b)| b.iter().copied()).collect())
    }

    /// The same, each part with its time.
    pub fn output_over_time(&self) -> Chunks {
        self.chunks.lock().map_or_default(|chunks| chunks.clone())
    }

    pub fn chunks(&self) -> usize {
        self.chunks.lock().map_or_default(|s| s.len())
    }

    pub fn bytes(&self) -> usize {
        self.chunks.lock().map_or_default(|s| s.iter().map(|(_, b)| b.len()).sum())
    }

    pub fn write(&mut self, keys: &str) -> Result<()> {
        self.process.write(keys)
    }

    pub fn wait_for_exit(&mut self) -> Result<()> {
        self.process.child.wait()?;
        Ok(())
    }

    /// Returns `None` while the program runs.
    pub fn exit_code(&mut self) -> Result<Option<u32>> {
        Ok(self.process.child.try_wait()?.map(|status| status.exit_code()))
    }

    /// Types a key. Returns the time until the program writes output.
    pub fn key(&mut self, key: &str) -> Result<Duration> {
        let before = self.chunks();
        let typed = Instant::now();
        self.write(key)?;
        while typed.elapsed() < Duration::from_secs(5) {
            if let Some((at, _)) = self.chunks.lock().map_err(|e| eyre!("{e}"))?.get(before) {
                return Ok(at.saturating_duration_since(typed));
            }
            std::thread::sleep(Duration::from_micros(100));
        }
        Err(eyre!("no output after the key {key:?}"))
    }

    pub fn pid(&self) -> u32 {
        self.process.child.process_id().unwrap_or_default()
    }

    /// CPU seconds used so far.
    pub fn cpu(&self) -> Result<f64> {
        cpu_seconds(self.pid())
    }

    /// Resident memory in MiB, with shared pages.
    pub fn memory(&self) -> Result<f64> {
        self.resident("VmRSS:")
    }

    /// The largest resident memory so far, in MiB.
    pub fn peak(&self) -> Result<f64> {
        self.resident("VmHWM:")
    }

    fn resident(&self, which: &str) -> Result<f64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid()))?;
        let line = status.lines().find(|l| l.starts_with(which)).ok_or_eyre("no such value")?;
        let kib: u32 = line.split_whitespace().nth(1).ok_or_eyre("no value")?.parse()?;
        Ok(f64::from(kib) / 1024.0)
    }
}

/// The CPU time that a process has used so far, in steps of 10 ms.
pub fn cpu_seconds(pid: u32) -> Result<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let fields: Vec<&str> = stat.rsplit_once(") ").ok_or_eyre("no stat")?.1.split(' ').collect();
    let ticks: u32 = fields[11].parse::<u32>()? + fields[12].parse::<u32>()?;
    Ok(f64::from(ticks) / 100.0)
}

/// A quantile of some values. For the median, `quantile` is 0.5.
pub fn quantile_of(mut values: Vec<f64>, quantile: f64) -> f64 {
    values.sort_by(f64::total_cmp);
    #[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    let at = ((values.len() - 1) as f64 * quantile).round() as usize;
    values[at]
}

/// The path of etcdtop: `BENCH_PROGRAM`, or the program that cargo has built in the directory above this one.
pub fn program() -> Result<String> {
    if let Some(path) = std::env::var_os("BENCH_PROGRAM").filter(|path| !path.is_empty()) {
        return Ok(std::path::absolute(path)?.display().to_string());
    }
    let example = std::env::current_exe()?;
    let directory =
        example.parent().and_then(std::path::Path::parent).ok_or_eyre("no directory above the example")?;
    Ok(directory.join("etcdtop").display().to_string())
}
