//! Runs etcdtop in a pseudo terminal, and reads its screen, output and exit code.

mod process;
pub mod shell;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use portable_pty::{CommandBuilder, ExitStatus};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode, OFlags};
use rustix::process::Signal;

use super::process::{children, send, wait_for_process, wait_until_stopped};
use super::run::program;
use super::screen::{has_healthy_members, shows};
use super::{wait_for, wait_for_async, wait_timeout};
use process::{PtyProcess, size};

const KEY_GAP: &str = "ETCDTOP_TEST_KEY_GAP_MS";
/// With this variable, etcdtop recognises a paste by its speed, as it does for users. Without it, all keys count as typed.
pub const DETECT_PASTES: (&str, &str) = (KEY_GAP, "");
/// The time between two keys of a very fast typist.
const KEY_PAUSE: Duration = Duration::from_millis(55);
/// The same with [`DETECT_PASTES`]. It must be far above the limit of 45 ms.
const SLOW_KEY_PAUSE: Duration = Duration::from_millis(700);

/// The number of bytes of the first key: a character, or an escape sequence.
fn key_length(keys: &str) -> usize {
    match keys.as_bytes() {
        [0x1b, b'[', rest @ ..] => 3 + rest.iter().position(|b| (b'@'..=b'~').contains(b)).unwrap(),
        [0x1b, b'O', ..] => 3,
        _ => keys.chars().next().map_or(0, char::len_utf8),
    }
}

fn has_unread_input(terminal: &Path) -> bool {
    let flags = OFlags::RDONLY | OFlags::NOCTTY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let Ok(device) = rustix::fs::open(terminal, flags, Mode::empty()) else { return false };
    let mut polled = [PollFd::new(&device, PollFlags::IN)];
    poll(&mut polled, Some(&Timespec::default())).is_ok() && polled[0].revents() == PollFlags::IN
}

/// Whether the terminal of this process has unread input, or a thread that handles input is busy.
fn process_has_pending_input(pid: i32) -> bool {
    let stdin = std::fs::read_link(format!("/proc/{pid}/fd/0")).unwrap_or_default();
    // Other files, such as /dev/null, are always readable.
    if !stdin.starts_with("/dev/pts") {
        return false;
    }
    let threads: Vec<_> =
        std::fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten().collect();
    // The reader wakes the main thread before it sleeps, so the main thread is checked last.
    has_unread_input(&stdin) || threads.iter().rev().any(|thread| is_busy_input_thread(&thread.path()))
}

/// The threads that handle input have the name of their program. `script` copies the input to its second terminal.
/// In the state R a thread runs or waits for a CPU. In the state D it waits for the disk, for example after a page fault.
fn is_busy_input_thread(thread: &Path) -> bool {
    let stat = std::fs::read_to_string(thread.join("stat")).unwrap_or_default();
    ["(etcdtop) ", "(kubectl-etcdtop) ", "(script) "]
        .into_iter()
        .filter_map(|name| stat.split_once(name))
        .any(|(_, state)| state.starts_with(['R', 'D']))
}

pub struct Pty {
    output: Arc<Mutex<PtyOutput>>,
    process: PtyProcess,
    /// While this is true, the test does not read the output of the program.
    is_reader_paused: Arc<AtomicBool>,
    key_pause: Duration,
    /// When the program had read the last input.
    read_at: Instant,
}

struct PtyOutput {
    parser: vt100::Parser,
    bytes: Vec<u8>,
    /// The text on the screen after the last complete frame.
    frame: String,
}

impl PtyOutput {
    fn process(&mut self, bytes: &[u8]) {
        self.parser.process(bytes);
        self.bytes.extend_from_slice(bytes);
        // etcdtop writes each frame inside a synchronized update.
        let last_position = |mark: &[u8]| self.bytes.windows(mark.len()).rposition(|w| w == mark);
        if last_position(b"\x1b[?2026h") <= last_position(b"\x1b[?2026l") {
            self.frame = self.parser.screen().contents();
        }
    }
}

impl Pty {
    pub fn etcdtop(columns: u16, rows: u16, args: &[&str]) -> Self {
        Self::with_env(columns, rows, args, &[])
    }

    /// Like [`Self::etcdtop`], with additional environment variables.
    pub fn with_env(columns: u16, rows: u16, args: &[&str], env: &[(&str, &str)]) -> Self {
        let mut command = CommandBuilder::new(program());
        command.args(args);
        Self::run(columns, rows, command, env)
    }

    /// Runs etcdtop in a second terminal that the program `script` provides. If `script` is killed, the terminal is
    /// closed, as after a broken connection.
    pub fn behind_script(columns: u16, rows: u16, args: &[&str], env: &[(&str, &str)]) -> Self {
        let mut command = CommandBuilder::new("script");
        let line =
            std::iter::once(program().display().to_string()).chain(args.iter().map(|a| (*a).to_owned()));
        command.args(["-q", "-c", &format!("exec {}", line.collect::<Vec<_>>().join(" ")), "/dev/null"]);
        Self::run(columns, rows, command, env)
    }

    /// Runs another program, for example a shell that starts etcdtop.
    pub fn program(columns: u16, rows: u16, program: &str, args: &[&str], env: &[(&str, &str)]) -> Self {
        let mut command = CommandBuilder::new(program);
        command.args(args);
        Self::run(columns, rows, command, env)
    }

    fn run(columns: u16, rows: u16, mut command: CommandBuilder, env: &[(&str, &str)]) -> Self {
        // The configuration of this machine must not affect the test.
        for (name, value) in super::clean_environment() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            }
        }
        command.env("TERM", "xterm-256color");
        // `script` runs the login shell, which a service account does not have.
        command.env("SHELL", "/bin/sh");
        // This terminal does not report its background, and an early exit would wait for that.
        command.env("ETCDTOP_THEME", "dark");
        command.env(KEY_GAP, "0");
        command.env_remove("NO_COLOR");
        command.env_remove("COLORTERM");
        for (name, value) in env {
            command.env(name, value);
        }
        let output = Arc::new(Mutex::new(PtyOutput {
            parser: vt100::Parser::new(rows.try_into().unwrap(), columns.try_into().unwrap(), 0),
            bytes: Vec::new(),
            frame: String::new(),
        }));
        let reader_output = Arc::clone(&output);
        let is_reader_paused = Arc::new(AtomicBool::new(false));
        let is_paused = Arc::clone(&is_reader_paused);
        let process = PtyProcess::spawn(command, size(columns, rows), move |bytes| {
            while is_paused.load(Ordering::Relaxed) {
                std::thread::sleep(Duration::from_millis(10));
            }
            reader_output.lock().unwrap().process(bytes);
        });
        let key_pause = if env.contains(&DETECT_PASTES) { SLOW_KEY_PAUSE } else { KEY_PAUSE };
        Self { output, process: process.unwrap(), is_reader_paused, key_pause, read_at: Instant::now() }
    }

    /// A lesson of the lab starts with its introduction.
    #[must_use]
    pub fn after_introduction(mut self) -> Self {
        self.wait("Press enter to start");
        self.keys("\n");
        self
    }

    /// Types keys like a user: each one after the program has read the one before. `keys` has the bytes that a terminal sends.
    pub fn keys(&mut self, keys: &str) {
        let mut rest = keys;
        while !rest.is_empty() {
            let (key, after) = rest.split_at(key_length(rest));
            self.send(key);
            rest = after;
        }
    }

    /// Writes all bytes at once, like a paste or a link that has stalled.
    pub fn send(&mut self, bytes: &str) {
        std::thread::sleep(self.key_pause.saturating_sub(self.read_at.elapsed()));
        self.process.write(bytes).unwrap();
        // A program that is stopped or busy with something else does not read.
        let deadline = Instant::now() + Duration::from_secs(5);
        while self.has_pending_input() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(1));
        }
        self.read_at = Instant::now();
        std::thread::sleep(KEY_PAUSE);
    }

    /// Changes the size and types one key, with no pause between the two.
    pub fn key_after_resize(&mut self, key: &str, columns: u16, rows: u16) {
        std::thread::sleep(self.key_pause);
        self.resize(columns, rows);
        self.process.write(key).unwrap();
    }

    /// Causes a fault and types one key. etcdtop is stopped meanwhile, so it gets the key before it can notice the fault.
    pub fn key_after_fault(&mut self, key: &str, fault: impl FnOnce()) {
        send(self.pid(), Signal::STOP);
        wait_until_stopped(self.pid());
        fault();
        self.process.write(key).unwrap();
        send(self.pid(), Signal::CONT);
    }

    /// Follows the input from this terminal to etcdtop, which can be the child of a shell or of `script`. The checks have the
    /// same order as the input, so that they cannot miss it.
    fn has_pending_input(&self) -> bool {
        has_unread_input(&self.device())
            || self.process.master.process_group_leader().is_some_and(|leader| {
                process_has_pending_input(leader)
                    || children(leader).into_iter().any(process_has_pending_input)
            })
    }

    pub fn screen(&self) -> String {
        self.output.lock().unwrap().frame.clone()
    }

    /// All bytes that the program has written so far.
    pub fn bytes(&self) -> Vec<u8> {
        self.output.lock().unwrap().bytes.clone()
    }

    /// Waits until this text is on the screen. Returns the screen.
    pub fn wait(&self, text: &str) -> String {
        self.wait_until(text, |screen| shows(screen, text))
    }

    /// Waits until the cluster has `count` members, and all are healthy. Returns the screen.
    pub fn wait_healthy(&self, count: usize) -> String {
        self.wait_until(&format!("{count} healthy members"), |screen| has_healthy_members(screen, count))
    }

    /// Waits until these words are on the screen in this order. Other words can be between them, for example in a table.
    pub fn wait_words(&self, text: &str) -> String {
        self.wait_until(text, |screen| {
            let mut shown = screen.split_whitespace();
            text.split(' ').all(|word| shown.any(|s| s.starts_with(word)))
        })
    }

    /// Waits until `check` returns true for the screen. `what` is for the error message.
    pub fn wait_until(&self, what: &str, check: impl Fn(&str) -> bool) -> String {
        self.wait_within(wait_timeout(), what, check)
    }

    /// Like [`Self::wait_until`], for a state that needs more than 40 s by design.
    pub fn wait_within(&self, limit: Duration, what: &str, check: impl Fn(&str) -> bool) -> String {
        let deadline = Instant::now() + limit;
        loop {
            let has_ended = self.process.reader.is_finished();
            let screen = self.screen();
            if check(&screen) {
                return screen;
            }
            assert!(!has_ended, "the program exited without {what:?} on the screen:\n{screen}");
            assert!(Instant::now() < deadline, "timed out waiting for {what:?} on the screen:\n{screen}");
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Waits for something that the program does outside its screen.
    pub fn wait_for<T>(&self, what: &str, check: impl FnMut() -> Option<T>) -> T {
        wait_for_process(self.pid(), what, check)
    }

    /// Fails at once if the program exits before `wait` has ended.
    pub async fn while_running<T>(&self, wait: impl Future<Output = T>) -> T {
        let exit = wait_for_async("the program", || self.process.reader.is_finished().then_some(()));
        tokio::select! {
            biased;
            value = wait => value,
            () = exit => panic!("the program exited during a wait"),
        }
    }

    /// Opens a plan with `key`, and waits until its dialog has `text`. Returns the screen.
    pub fn open_plan(&mut self, key: &str, text: &str) -> String {
        self.keys(key);
        self.wait_until(text, |screen| screen.contains("f1 details") && shows(screen, text))
    }

    /// Opens the plan of a rolling defragmentation, and also selects the members that have nothing to reclaim.
    /// The cursor is then on the name, if the plan asks for one.
    pub fn open_plan_for_all_members(&mut self, text: &str) -> String {
        const SKIPPED: &str = "skipped: no gain";
        let cursor_row = |screen: &str| screen.lines().position(|row| row.contains("│ ▸ "));
        let mut screen = self.open_plan("D", "");
        while screen.contains(SKIPPED) || screen.contains("│   Type ") {
            let (row, skipped) = (cursor_row(&screen), screen.matches(SKIPPED).count());
            if screen.lines().any(|row| row.contains("│ ▸ ") && row.contains(SKIPPED)) {
                self.keys(" ");
                screen = self.wait_until("the selected member", |s| {
                    s.matches(SKIPPED).count() < skipped && s.contains("f1 details")
                });
            } else {
                self.keys("\x1b[B");
                screen =
                    self.wait_until("the next field", |s| cursor_row(s).is_some() && cursor_row(s) != row);
            }
        }
        self.wait_until(text, |screen| shows(screen, text))
    }

    /// Types `keys` until `check` returns true for the screen. The long pause lets a busy program answer first.
    pub fn repeat_until(&mut self, keys: &str, what: &str, check: impl Fn(&str) -> bool) {
        let deadline = Instant::now() + wait_timeout();
        loop {
            self.keys(keys);
            let again_at = Instant::now() + Duration::from_secs(10);
            let screen = self.wait_until(what, |s| check(s) || Instant::now() >= again_at);
            if check(&screen) {
                return;
            }
            assert!(Instant::now() < deadline, "timed out waiting for {what:?} on the screen:\n{screen}");
        }
    }

    /// Stops reading the output and makes the program draw until its writes block, like with a stopped tmux server.
    pub fn block_output(&mut self) {
        self.is_reader_paused.store(true, Ordering::Relaxed);
        let file = format!("/proc/{}/io", self.pid());
        let written = || -> u64 {
            let io = std::fs::read_to_string(&file).unwrap();
            io.lines().find_map(|l| l.strip_prefix("wchar: ")).unwrap().parse().unwrap()
        };
        let (mut before, mut unchanged) = (written(), 0);
        wait_for("the output to block", || {
            self.keys("\x0c");
            let now = written();
            // A frame has thousands of bytes. Smaller output only wakes threads.
            unchanged = if now - before < 1_000 { unchanged + 1 } else { 0 };
            before = now;
            (unchanged == 20).then_some(())
        });
    }

    pub fn resume_reading(&self) {
        self.is_reader_paused.store(false, Ordering::Relaxed);
    }

    pub fn resize(&self, columns: u16, rows: u16) {
        self.output.lock().unwrap().parser.set_size(rows.try_into().unwrap(), columns.try_into().unwrap());
        self.process.master.resize(size(columns, rows)).unwrap();
    }

    pub fn pid(&self) -> i32 {
        i32::try_from(self.process.child.process_id().unwrap()).unwrap()
    }

    /// Waits until the program has exited and all its output has been read.
    pub fn exit(&mut self) -> ExitStatus {
        let status = wait_for("etcdtop to exit", || self.process.child.try_wait().unwrap());
        self.resume_reading();
        wait_for("the end of the output", || self.process.reader.is_finished().then_some(()));
        status
    }

    /// Whether the terminal edits lines and echoes keys, as a shell needs it.
    pub fn is_cooked(&self) -> bool {
        // ICANON and ECHO of Linux.
        const COOKED: u32 = 0o2 | 0o10;
        self.process.master.get_termios().unwrap().local_flags.bits() & COOKED == COOKED
    }

    /// Whether etcdtop uses the terminal: raw mode and the alternate screen.
    pub fn is_acquired(&self) -> bool {
        !self.is_cooked() && self.output.lock().unwrap().parser.screen().alternate_screen()
    }

    pub fn device(&self) -> PathBuf {
        self.process.master.tty_name().unwrap()
    }

    /// Whether all terminal settings are as before the start of etcdtop.
    pub fn is_restored(&self) -> bool {
        let output = self.output.lock().unwrap();
        let screen = output.parser.screen();
        self.is_cooked()
            && !screen.alternate_screen()
            && !screen.hide_cursor()
            && !screen.bracketed_paste()
            && screen.mouse_protocol_mode() == vt100::MouseProtocolMode::None
    }
}

impl Drop for Pty {
    fn drop(&mut self) {
        self.resume_reading();
        // If a wait for a call or a file times out, the screen often shows why.
        if std::thread::panicking()
            && let Ok(output) = self.output.lock()
        {
            eprintln!("the last screen:\n{}", output.parser.screen().contents());
        }
    }
}
