//! Compares `diagnose --log` with a `jq` that selects the warnings, on logs of 1 GB.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;

use color_eyre::Result;
use color_eyre::eyre::WrapErr;
use jiff::Timestamp;

use super::snapshot::{best, run, run_with_exit_code};

const SIZE: usize = 1_000_000_000;
const START_MILLISECOND: i64 = 1_773_051_308_000;

fn time_of(number: i64) -> Timestamp {
    Timestamp::from_millisecond(START_MILLISECOND + 20 * number).unwrap_or_default()
}

fn line(time: Timestamp, level: &str, message: &str, fields: &str) -> String {
    format!(
        "{{\"level\":\"{level}\",\"ts\":\"{time:.6}\",\"caller\":\"etcdserver/util.go:170\",\"msg\":\"{message}\",{fields}}}\n"
    )
}

fn slow_request(time: Timestamp, number: i64, message: &str) -> String {
    let fields = format!(
        r#""took":"{}.25ms","expected-duration":"100ms","prefix":"read-only range ","request":"key:\"/registry/pods/shop/cart-{number}\" ","response":"range_response_count:1 size:4711""#,
        100 + number * 7_919 % 900
    );
    line(time, "warn", message, &fields)
}

/// A log becomes large when requests are slow: each has a warning and a trace.
pub(super) fn busy_member(time: Timestamp, number: i64) -> String {
    let trace = r#""detail":"{range_begin:/registry/pods/shop/cart; range_end:; response_count:1; response_revision:5120; }","duration":"104.1ms","start":"2026-03-09T10:15:00.100Z","end":"2026-03-09T10:15:00.204Z","steps":["trace[7] 'agreement among raft nodes before linearized reading'  (duration: 104ms)"],"step_count":1"#;
    match number % 5 {
        0 | 2 => slow_request(time, number, "apply request took too long"),
        1 | 3 => line(time, "info", &format!("trace[{number}] range"), trace),
        _ => line(time, "info", "finished scheduled compaction", r#""compact-revision":5120,"took":"9ms""#),
    }
}

fn distinct_message(time: Timestamp, number: i64) -> String {
    let word: String = number.to_string().bytes().map(|digit| char::from(digit - b'0' + b'g')).collect();
    slow_request(time, number, &format!("unheard of {word}"))
}

fn endless_line(_: Timestamp, _: i64) -> String {
    "x".repeat(4_096)
}

/// The last line is much later, so that there is no finding, and etcdtop exits with 0.
fn write_log(path: &str, part: fn(Timestamp, i64) -> String) -> Result<()> {
    let mut file = BufWriter::new(File::create(path)?);
    let (mut size, mut number) = (0, 0);
    while size < SIZE {
        let text = part(time_of(number), number);
        file.write_all(text.as_bytes())?;
        size += text.len();
        number += 1;
    }
    write!(file, "\n{}", line(time_of(2 * number), "info", "compact tree index", r#""revision":5120"#))?;
    Ok(file.into_inner()?.sync_all()?)
}

pub fn main() -> Result<()> {
    let program = crate::run::program()?;
    let directory = tempfile::tempdir()?;
    let log = directory.path().join("etcd.log").display().to_string();
    let jq =
        || run(Path::new("jq"), &["-c", r#"select(.level == "warn")"#, &log], &[]).wrap_err("jq has failed");
    let row = |what: &str, (jq_time, jq_memory): (f64, u64), exit_code: i32| -> Result<()> {
        let diagnose =
            || run_with_exit_code(Path::new(&program), &["diagnose", "--log", &log], &[], exit_code);
        let (time, memory) = best(&[diagnose()?, diagnose()?, diagnose()?]);
        let ratio = time / jq_time;
        println!(
            "| {what} | {jq_time:.1} s, {jq_memory} MiB | {time:.2} s, {memory} MiB: ratio {ratio:.2} | ratio 0.1, 32 MiB |"
        );
        Ok(())
    };
    write_log(&log, busy_member)?;
    let usual = best(&[jq()?]);
    row("diagnose --log and jq, 1 GB", usual, 0)?;
    write_log(&log, distinct_message)?;
    row("the same, each message different", best(&[jq()?]), 0)?;
    write_log(&log, endless_line)?;
    // The rest of that line is not read, so the verdict is UNKNOWN.
    row("the same, one endless line (jq: the first log)", usual, 3)
}
