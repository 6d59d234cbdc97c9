//! Runs a program to its end. `clippy.toml` forbids `Command::output`, so that each caller chooses a time limit.

use std::io::{self, ErrorKind};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{LazyLock, mpsc};
use std::time::Duration;

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, waitid};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::unix::pipe;
use tokio::time::{sleep, timeout};

use super::blocking::call_with_timeout;

/// For a program with limits of its own, or whose time grows with its data. The user can cancel it.
pub const NO_LIMIT: Duration = Duration::MAX;
/// A process that waits for a lost disk does not die.
const KILL_TIMEOUT: Duration = Duration::from_secs(2);
/// A child of the program, such as a shared connection of ssh, can keep the standard error open.
const LAST_ERRORS_TIMEOUT: Duration = Duration::from_millis(100);

/// One run of a program. After `limit`, the program is killed, and the error is `TimedOut`.
/// Dropping a future of the run kills it too.
pub struct ProgramCall {
    pub command: Command,
    pub limit: Duration,
    pub input: Stdio,
    /// The standard error goes to the standard output, so that their lines keep their order.
    pub joins_errors: bool,
    /// The output as a text ends after this many bytes.
    pub max_size: u64,
}

#[derive(Debug)]
pub struct Output<T = String> {
    pub status: ExitStatus,
    pub stdout: T,
    pub stderr: String,
}

impl ProgramCall {
    pub fn new(command: Command, limit: Duration) -> Self {
        Self { command, limit, input: Stdio::null(), joins_errors: false, max_size: u64::MAX }
    }

    pub async fn output(self) -> io::Result<Output> {
        let max_size = self.max_size;
        self.stream(|stdout| read_text(stdout, max_size)).await
    }

    /// Gives the standard output to `read` while the program runs.
    pub async fn stream<T, F>(mut self, read: impl FnOnce(pipe::Receiver) -> F) -> io::Result<Output<T>>
    where
        F: Future<Output = io::Result<T>>,
    {
        // Ctrl-C in the terminal is for etcdtop only.
        self.command.process_group(0);
        self.run(read).await
    }

    /// Nothing can cancel this call, so the program stays in the process group of etcdtop, and gets its Ctrl-C.
    pub fn output_blocking(self) -> io::Result<Output> {
        let max_size = self.max_size;
        let run = || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(self.run(|stdout| read_text(stdout, max_size)))
        };
        // The thread of the caller may belong to a runtime already.
        std::thread::scope(|scope| {
            std::thread::Builder::new().spawn_scoped(scope, run)?.join().map_err(|_| ErrorKind::Other)?
        })
    }

    async fn run<T, F>(mut self, read: impl FnOnce(pipe::Receiver) -> F) -> io::Result<Output<T>>
    where
        F: Future<Output = io::Result<T>>,
    {
        let ((stdout, to_stdout), (stderr, mut to_stderr)) = (io::pipe()?, io::pipe()?);
        if self.joins_errors {
            to_stderr = to_stdout.try_clone()?;
        }
        self.command.stdin(self.input).stdout(to_stdout).stderr(to_stderr);
        let stdout = pipe::Receiver::from_owned_fd(stdout.into())?;
        let mut stderr = pipe::Receiver::from_owned_fd(stderr.into())?;
        let mut child = KillOnDrop::spawn(self.command)?;

        let mut errors = Vec::new();
        let mut finished = std::pin::pin!(timeout(self.limit, async {
            io::Result::Ok((read(stdout).await?, child.wait().await?))
        }));
        // If a pipe is not read while the program runs, it fills up, and the program stops.
        let result = tokio::select! {
            result = &mut finished => result,
            _ = stderr.read_to_end(&mut errors) => finished.await,
        };
        let Ok(result) = result else {
            let reason = format!("it has not ended within {} s", self.limit.as_secs());
            return Err(io::Error::new(ErrorKind::TimedOut, reason));
        };
        let (stdout, status) = result?;
        let _ = timeout(LAST_ERRORS_TIMEOUT, stderr.read_to_end(&mut errors)).await;
        Ok(Output { status, stdout, stderr: String::from_utf8_lossy(&errors).into_owned() })
    }
}

/// Reads at most `max_size` bytes.
pub async fn read_text(output: impl AsyncRead + Unpin, max_size: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    output.take(max_size).read_to_end(&mut bytes).await?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// A process that is killed when this value is dropped. If it leads a process group, so are its children.
#[derive(Debug)]
pub struct KillOnDrop(Option<Child>);

impl KillOnDrop {
    pub fn spawn(command: Command) -> io::Result<Self> {
        Ok(Self(Some(spawn(command)?)))
    }

    pub fn id(&self) -> Option<u32> {
        self.0.as_ref().map(Child::id)
    }

    pub fn has_exited(&self) -> bool {
        self.0.as_ref().is_none_or(has_exited)
    }

    async fn wait(&mut self) -> io::Result<ExitStatus> {
        loop {
            if let Some(status) = self.0.as_mut().ok_or(ErrorKind::NotFound)?.try_wait()? {
                self.0 = None;
                return Ok(status);
            }
            sleep(Duration::from_millis(5)).await;
        }
    }
}

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let Some(mut child) = self.0.take() else { return };
        // The process is not reaped yet, so its id cannot belong to another one.
        let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
        let _ = child.kill();
        call_with_timeout(KILL_TIMEOUT, move || child.wait());
    }
}

type SpawnRequest = (Command, mpsc::Sender<io::Result<Child>>);

/// Starts a process from a thread that never ends. A child that has asked to die with etcdtop dies with the
/// *thread* that has started it.
pub fn spawn(command: Command) -> io::Result<Child> {
    static SPAWNER: LazyLock<mpsc::Sender<SpawnRequest>> = LazyLock::new(|| {
        let (requests, incoming) = mpsc::channel::<SpawnRequest>();
        std::thread::spawn(move || {
            for (mut command, reply) in incoming {
                let _ = reply.send(command.spawn());
            }
        });
        requests
    });
    let (reply, outcome) = mpsc::channel();
    // If this fails, `recv` fails too.
    let _ = SPAWNER.send((command, reply));
    outcome.recv().map_err(|_| io::Error::other("the thread that starts processes has ended"))?
}

/// The child can still be reaped.
pub fn has_exited(child: &Child) -> bool {
    peek_status(child).is_some()
}

/// Returns `None` unless a signal has ended the process.
pub fn exit_signal(child: &Child) -> Option<i32> {
    peek_status(child)?.terminating_signal()
}

fn peek_status(child: &Child) -> Option<rustix::process::WaitIdStatus> {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    waitid(WaitId::Pid(Pid::from_child(child)), options).ok()?
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str, limit: Duration) -> ProgramCall {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        ProgramCall::new(command, limit)
    }

    #[tokio::test]
    async fn program_that_hangs_times_out() {
        let limit = Duration::from_millis(20);
        for script in ["exec sleep 600", "exec sleep 600 >&- 2>&-"] {
            assert_eq!(shell(script, limit).output().await.unwrap_err().kind(), ErrorKind::TimedOut);
            assert_eq!(shell(script, limit).output_blocking().unwrap_err().kind(), ErrorKind::TimedOut);
        }
    }

    #[tokio::test]
    async fn cancelled_program_dies_with_its_children() {
        let (send, started) = tokio::sync::oneshot::channel();
        let call = shell("sleep 6000 & echo; wait", NO_LIMIT).stream(|mut stdout| async move {
            stdout.read_u8().await?;
            send.send(stdout).unwrap();
            Ok(())
        });
        let stdout = tokio::select! {
            ended = call => panic!("{ended:?}"),
            stdout = started => stdout.unwrap(),
        };
        // The pipe ends when its last writer has died.
        timeout(Duration::from_secs(60), read_text(stdout, u64::MAX)).await.unwrap().unwrap();
    }

    #[test]
    fn both_streams_are_whole_beyond_the_size_of_a_pipe() {
        let script = "head -c 300000 /dev/zero >&2; head -c 200000 /dev/zero; exit 3";
        let Output { status, stdout, stderr } = shell(script, NO_LIMIT).output_blocking().unwrap();
        assert_eq!((status.code(), stdout.len(), stderr.len()), (Some(3), 200_000, 300_000));
    }

    #[test]
    fn joined_streams_keep_their_order_up_to_the_size_limit() {
        let call = shell("printf a; printf b >&2; printf cd", NO_LIMIT);
        assert_eq!(
            ProgramCall { joins_errors: true, max_size: 3, ..call }.output_blocking().unwrap().stdout,
            "abc"
        );
    }

    #[test]
    fn child_that_keeps_the_standard_error_open_does_not_delay_the_result() {
        let (input, _open) = io::pipe().unwrap();
        let call = shell("exec 3<&0; cat <&3 >/dev/null & printf done >&2", Duration::from_secs(60));
        assert_eq!(ProgramCall { input: input.into(), ..call }.output_blocking().unwrap().stderr, "done");
    }
}
