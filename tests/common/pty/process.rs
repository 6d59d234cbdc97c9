//! Starts a program in a pseudo terminal and reads its output. The programs in `tools/` use this file too.

use std::io::{Read, Write};
use std::thread::JoinHandle;
use std::time::Instant;

use color_eyre::{Report, Result};
use portable_pty::{Child, CommandBuilder, MasterPty, PtySize, native_pty_system};

/// The program is killed when this is dropped.
#[allow(dead_code)] // tests and tools read different fields
pub struct PtyProcess {
    writer: Box<dyn Write + Send>,
    pub child: Box<dyn Child + Send + Sync>,
    pub master: Box<dyn MasterPty + Send>,
    /// Thread that finishes at the end of the output.
    pub reader: JoinHandle<()>,
    pub started_at: Instant,
}

pub fn size(columns: u16, rows: u16) -> PtySize {
    PtySize { rows, cols: columns, pixel_width: 0, pixel_height: 0 }
}

impl PtyProcess {
    /// A thread calls `on_output` for each chunk of the output.
    pub fn spawn(
        command: CommandBuilder,
        size: PtySize,
        on_output: impl Fn(&[u8]) + Send + 'static,
    ) -> Result<Self> {
        let pair = native_pty_system().openpty(size).map_err(Report::msg)?;
        let mut output = pair.master.try_clone_reader().map_err(Report::msg)?;
        let writer = pair.master.take_writer().map_err(Report::msg)?;
        let started_at = Instant::now();
        let child = pair.slave.spawn_command(command).map_err(Report::msg)?;
        drop(pair.slave);
        let reader = std::thread::spawn(move || {
            let mut bytes = [0; 16 << 10];
            while let Ok(n @ 1..) = output.read(&mut bytes) {
                on_output(&bytes[..n]);
            }
        });
        Ok(Self { writer, child, master: pair.master, reader, started_at })
    }

    pub fn write(&mut self, keys: &str) -> Result<()> {
        self.writer.write_all(keys.as_bytes())?;
        Ok(self.writer.flush()?)
    }
}

impl Drop for PtyProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
