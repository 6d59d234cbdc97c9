//! Tools for the development of etcdtop: benchmarks, the soak test and the screenshots. The Makefile runs them.

mod bench;
mod run;
mod screenshots;
mod soak;

// These four files belong to the tests.
#[allow(dead_code, clippy::unwrap_used)]
#[path = "../tests/common/fake.rs"]
mod fake;
#[path = "../tests/common/pty/process.rs"]
mod pty_process;
#[allow(dead_code)]
#[path = "../tests/common/screen.rs"]
mod screen;
#[allow(clippy::unwrap_used)]
#[path = "../tests/clusters/support/series.rs"]
mod series;

use std::process::ExitCode;
use std::time::Duration;

use color_eyre::Result;
use color_eyre::eyre::bail;

const USAGE: &str =
    "usage: tools bench aged|browser|commands|dashboard|defrag|defrag-forecast|fleet|keys|load|log|prometheus|snapshot|status
       tools bench defrag-clients [small|2s|30s|leader|wal|tls|auth]...
       tools bench reaction [kill|stop|hang|cut-off|cut-off-put|slow-network|slow-disk|quota|leader|follower]...
       tools bench memory MINUTES PROGRAM...
       tools bench size GIB MEMBERS ROUND_TRIP_MS
       tools soak [MINUTES [VERSION | ROUND]...]
       tools screenshots DIRECTORY [PART]
       tools incident FILE";

fn main() -> Result<ExitCode> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["bench", "dashboard"] => bench::dashboard::main()?,
        ["bench", "defrag", ..] => bench::defrag::main()?,
        ["bench", "defrag-clients", ref cases @ ..] => bench::defrag_clients::compare(cases)?,
        ["bench", "defrag-forecast"] => bench::defrag_forecast::main()?,
        ["bench", "fleet"] => bench::fleet::main()?,
        ["bench", "browser"] => bench::browser::main()?,
        ["bench", "commands"] => bench::commands::main()?,
        ["bench", "memory", minutes, ref programs @ ..] => {
            bench::memory::measure(Duration::from_mins(minutes.parse()?), programs)?;
        }
        ["bench", "keys"] => bench::keys::main()?,
        ["bench", "load"] => bench::load::main()?,
        ["bench", "log"] => bench::log::main()?,
        ["bench", "prometheus"] => bench::prometheus::main()?,
        ["bench", "reaction", ref filters @ ..] => bench::reaction::measure_all(filters)?,
        ["bench", "size", gib, members, ms] => {
            bench::size::measure_at(gib.parse()?, members.parse()?, Duration::from_millis(ms.parse()?))?;
        }
        ["bench", "snapshot"] => bench::snapshot::main()?,
        ["bench", "aged"] => bench::aged::main()?,
        ["bench", "status"] => bench::status::main()?,
        ["soak", ..] => return soak::main(&args[1..]),
        ["screenshots", directory] => screenshots::main(directory, None)?,
        ["screenshots", directory, part] => screenshots::main(directory, Some(part))?,
        ["incident", file] => screenshots::incident(file)?,
        _ => bail!(USAGE),
    }
    Ok(ExitCode::SUCCESS)
}
