//! Signals as a stream, so that the terminal is restored before the program ends.

use std::future::poll_fn;
use std::io;
use std::task::Poll;

use rustix::process::{Signal as Number, kill_current_process_group};
use tokio::signal::unix::{Signal as Stream, SignalKind, signal};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// SIGINT, SIGTERM, SIGHUP or SIGQUIT arrived. The value is its number.
    Terminate(u8),
    Suspend,
    /// SIGCONT arrived. Another program may have used the terminal.
    Continue,
}

/// The signals are handled in the order of this list.
#[derive(Debug)]
pub struct Signals(Vec<(Stream, Signal)>);

impl Signals {
    /// The caller must be inside a tokio runtime.
    pub fn listen() -> io::Result<Self> {
        // The signals that end the program come first. A session leader gets SIGCONT together with SIGHUP, and
        // its terminal is closed by then.
        let signals = [
            (Number::INT, Signal::Terminate(2)),
            (Number::TERM, Signal::Terminate(15)),
            (Number::HUP, Signal::Terminate(1)),
            (Number::QUIT, Signal::Terminate(3)),
            (Number::TSTP, Signal::Suspend),
            (Number::CONT, Signal::Continue),
        ];
        let listen =
            |(number, meaning): (Number, _)| Ok((signal(SignalKind::from_raw(number.as_raw()))?, meaning));
        signals.into_iter().map(listen).collect::<io::Result<_>>().map(Self)
    }

    pub async fn next(&mut self) -> Signal {
        poll_fn(|cx| {
            let arrived = self
                .0
                .iter_mut()
                .find_map(|(stream, meaning)| stream.poll_recv(cx).is_ready().then_some(*meaning));
            arrived.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

/// Suspends the whole job (with make or a script), so that the shell gets the terminal. Returns when the job
/// continues.
pub fn stop_job() -> io::Result<()> {
    kill_current_process_group(Number::STOP).map_err(Into::into)
}
