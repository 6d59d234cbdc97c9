//! An interactive shell that has the terminal while the dashboard goes on in the background.

use std::io;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use nix::sys::signal::{SIGTTOU, SigSet};
use rustix::process::{Pid, Signal, getpgrp, kill_process, kill_process_group};
use rustix::stdio::stdin;
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetpgrp, tcsetattr, tcsetpgrp};
use tokio::signal::unix::{Signal as SignalStream, SignalKind, signal};

/// The shell has this time to exit after each signal.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The shell makes its own process group, so Ctrl-C and Ctrl-Z reach only its jobs.
/// Dropping this value stops the shell, and makes etcdtop the foreground process again.
pub struct ForegroundShell {
    process: Child,
    child_signals: SignalStream,
    modes: Termios,
}

impl ForegroundShell {
    /// The caller has restored the terminal, and does not read from it.
    pub fn start(mut command: Command) -> io::Result<Self> {
        let modes = tcgetattr(stdin())?;
        let child_signals = signal(SignalKind::child())?;
        Ok(Self { process: command.spawn()?, child_signals, modes })
    }

    /// Waits until the shell has exited. Cancelling the wait loses nothing.
    pub async fn wait(&mut self) {
        while is_running(&mut self.process) {
            // After the command `suspend`, no program would read the terminal.
            let _ = kill_process(Pid::from_child(&self.process), Signal::CONT);
            self.child_signals.recv().await;
        }
    }
}

impl Drop for ForegroundShell {
    // The calls fail if the processes have exited, or if the terminal was closed.
    fn drop(&mut self) {
        let shell = &mut self.process;
        let foreground = tcgetpgrp(stdin());
        if is_running(shell) {
            let _ = kill_process(Pid::from_child(shell), Signal::HUP);
        }
        if let Ok(job) = foreground
            && job != getpgrp()
        {
            let _ = kill_process_group(job, Signal::HUP);
        }
        wait_for_exit(shell);
        let _ = shell.kill();
        // Even SIGKILL does not end a process that waits for a dead disk.
        wait_for_exit(shell);
        // A killed shell does not give the terminal back. Without the block, the kernel would stop etcdtop
        // when it takes the terminal.
        let blocked = SigSet::from(SIGTTOU);
        let _ = blocked.thread_block();
        let _ = tcsetpgrp(stdin(), getpgrp());
        let _ = tcsetattr(stdin(), OptionalActions::Now, &self.modes);
        let _ = blocked.thread_unblock();
    }
}

fn wait_for_exit(shell: &mut Child) {
    let deadline = Instant::now() + EXIT_TIMEOUT;
    while is_running(shell) && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn is_running(shell: &mut Child) -> bool {
    matches!(shell.try_wait(), Ok(None))
}
