//! Measures the browser of keys beside `etcdctl get --prefix`, and `recover keys` beside a loop of `etcdctl put`.

use std::ops::Range;
use std::time::Duration;

use color_eyre::Result;
use color_eyre::eyre::ensure;
use etcd_client::{Client, DeleteOptions, GetOptions, Txn, TxnOp};

use super::keys::{best_of, best_of_three, probe_writes, start};
use crate::run::{self, Run};

const LEADER: &str = "/service/pg-main/leader";
const LIMIT: Duration = Duration::from_secs(120);
const RECOVERED_KEYS: usize = 100_000;
/// The loop of `etcdctl put` runs for this many keys.
const SAMPLE_KEYS: u32 = 200;

#[tokio::main]
pub async fn main() -> Result<()> {
    measure_recovery().await?;
    let (cluster, endpoint, mut client) = start(1).await?;
    let etcdctl = cluster.binaries().etcdctl.display();
    let listing = format!("{etcdctl} --endpoints {endpoint} --command-timeout 5m get / --prefix --keys-only");
    client.put(LEADER, "node-two", None).await?;
    for keys in [0..200_000, 200_000..2_000_000] {
        let total = keys.end;
        put_all(&mut client, keys, 200, |i| format!("/app{}/team-{}/object-{i}", i % 10, i / 10 % 200))
            .await?;
        let peer = best_of_three(&format!("exec {listing} > >(grep main/lead)"), &client)?;
        let mut dashboard = Run::start(&run::program()?, &["--endpoints", &endpoint])?;
        dashboard.wait("leader", LIMIT)?;
        let rows = time_keys(&mut dashboard, "5", "/app0/")?;
        dashboard.wait("keys: counted", LIMIT)?;
        // The result is the only place with the end of the name.
        let jump = time_keys(&mut dashboard, "/\x1b[200~/service/pg-m\x1b[201~", "ain/leader")?;
        let value = time_keys(&mut dashboard, "\r", "node-two")?;
        println!(
            "| browser, {total} keys: first rows, jump, value | {peer} | {} ms, {} ms, {} ms, {:.0} MiB | 200 ms each, 64 MiB |",
            rows.as_millis(),
            jump.as_millis(),
            value.as_millis(),
            dashboard.memory()?
        );
        client.put("/zz/last/needle-found", "", None).await?;
        let (_writer, longest) = probe_writes(&client);
        let search = time_keys(&mut dashboard, "/\x1b[200~needle\x1b[201~", "/zz/last/")?;
        let longest = longest.lock().map_or_default(|longest| longest.as_millis());
        let ratio = search.div_duration_f64(peer.time);
        let search = search.as_millis();
        println!(
            "| search of all {total} names | the same | {search} ms, longest put {longest} ms: ratio {ratio:.2} | ratio 1, 100 ms |"
        );
        client.delete("/zz/last/needle-found", None).await?;
    }
    Ok(())
}

/// Returns the time from the input to the first output with this text.
fn time_keys(dashboard: &mut Run, input: &str, text: &str) -> Result<Duration> {
    let sent_at = dashboard.started.elapsed();
    dashboard.write(input)?;
    Ok(dashboard.wait(text, LIMIT)?.saturating_sub(sent_at))
}

pub(super) async fn put_all(
    client: &mut Client,
    keys: Range<usize>,
    size: usize,
    name: impl Fn(usize) -> String,
) -> Result<()> {
    for first in keys.step_by(125) {
        let puts: Vec<_> =
            (first..first + 125).map(|i| TxnOp::put(name(i), vec![b'x'; size], None)).collect();
        client.txn(Txn::new().and_then(puts)).await?;
    }
    Ok(())
}

async fn measure_recovery() -> Result<()> {
    let (cluster, endpoint, mut client) = start(3).await?;
    put_all(&mut client, 0..RECOVERED_KEYS, 1_024, |i| format!("/app/tenants/{i}")).await?;
    let revision = client.get("x", None).await?.header().map_or(0, etcd_client::ResponseHeader::revision);
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("night.db").display().to_string();
    let etcdctl = format!("{} --endpoints {endpoint}", cluster.binaries().etcdctl.display());
    best_of(1, &format!("{etcdctl} snapshot save {file} 2>&1"), &client)?;
    let puts =
        format!("for i in $(seq {SAMPLE_KEYS}); do {etcdctl} put /sample/$i {}; done", "x".repeat(1_024));
    let peer = best_of(1, &puts, &client)?.time / SAMPLE_KEYS * u32::try_from(RECOVERED_KEYS)?;
    for (name, source) in
        [("the history", format!("--revision {revision}")), ("a snapshot", format!("--from {file}"))]
    {
        client.delete("/app/tenants/", Some(DeleteOptions::new().with_prefix())).await?;
        let command = format!(
            "exec {} --endpoints {endpoint} recover keys /app/tenants/ {source} --yes 2>&1",
            run::program()?
        );
        let ours = best_of(1, &command, &client)?;
        let count = client
            .get("/app/tenants/", Some(GetOptions::new().with_prefix().with_count_only()))
            .await?
            .count();
        ensure!(usize::try_from(count)? == RECOVERED_KEYS, "only {count} keys are back");
        let ratio = ours.time.div_duration_f64(peer);
        println!(
            "| recovery of {RECOVERED_KEYS} keys of 1 KiB from {name} | {} s | {ours}: ratio {ratio:.4} | ratio 0.01, 64 MiB, 100 ms |",
            peer.as_secs()
        );
    }
    Ok(())
}
