//! Measures the everyday commands beside etcdctl on three small members, and the deletion of many keys.

use color_eyre::Result;
use color_eyre::eyre::OptionExt;
use etcd_client::Client;
use etcdtop::model::ClusterId;

use super::browser::put_all;
use super::keys::{Measurement, best_of, start};
use crate::run::program;

const RUNS: usize = 5;
/// The number of keys, and the size of their values. Only the first db is small enough for long batches.
const DELETIONS: [(usize, usize); 2] = [(1_000_000, 20), (300_000, 1_024)];

/// The arguments of etcdctl, and those of etcdtop.
const READS: [(&str, &str); 4] = [
    ("member list", "member list"),
    ("endpoint health --cluster", "endpoint health --cluster"),
    ("alarm list", "alarms"),
    ("get /app/config", "get /app/config --value"),
];

struct Tools {
    etcdctl: String,
    etcdtop: String,
    client: Client,
}

impl Tools {
    fn print_row(&self, runs: usize, peer: &str, own: &str) -> Result<()> {
        let of_peer = best_of(runs, &format!("exec {} {peer} 2>&1", self.etcdctl), &self.client)?;
        let of_own = best_of(runs, &format!("exec {} {own} 2>&1", self.etcdtop), &self.client)?;
        println!("| {own} | {of_peer} | {of_own} |");
        Ok(())
    }
}

#[tokio::main]
pub async fn main() -> Result<()> {
    let (cluster, endpoint, mut client) = start(3).await?;
    let put = client.put("/app/config", "value", None).await?;
    let name = ClusterId(put.header().ok_or_eyre("no header")?.cluster_id()).short_name();
    let confirmed = format!("--yes --confirm {name}");
    let tools = Tools {
        etcdctl: format!(
            "{} --endpoints {endpoint} --command-timeout 5m",
            cluster.binaries().etcdctl.display()
        ),
        etcdtop: format!("{} --endpoints {endpoint}", program()?),
        client: client.clone(),
    };
    println!("| command | etcdctl | etcdtop |");
    for (peer, own) in READS {
        tools.print_row(RUNS, peer, own)?;
    }
    let directory = tempfile::tempdir()?;
    let directory = directory.path().display();
    tools.print_row(
        RUNS,
        &format!("snapshot save {directory}/a.db"),
        &format!("snapshot save {directory}/"),
    )?;
    tools.print_row(RUNS, "defrag --cluster", &format!("defrag {confirmed}"))?;
    let revision = put.header().ok_or_eyre("no header")?.revision();
    tools.print_row(
        1,
        &format!("compact --physical {revision}"),
        &format!("compact --keep 0 {confirmed}"),
    )?;
    drop(cluster);

    for (keys, size) in DELETIONS {
        let peer = measure_deletion(Deleter::Etcdctl, keys, size).await?;
        let own = measure_deletion(Deleter::Etcdtop, keys, size).await?;
        println!("| delete {keys} keys of {size} bytes, one member | {peer} | {own} |");
    }
    Ok(())
}

enum Deleter {
    Etcdctl,
    Etcdtop,
}

async fn measure_deletion(deleter: Deleter, keys: usize, size: usize) -> Result<String> {
    let (cluster, endpoint, mut client) = start(1).await?;
    put_all(&mut client, 0..keys, size, |i| format!("/jobs/team-{}/{i}", i % 200)).await?;
    let name = ClusterId(client.status().await?.header().ok_or_eyre("no header")?.cluster_id()).short_name();
    let etcdctl =
        format!("{} --endpoints {endpoint} --command-timeout 5m", cluster.binaries().etcdctl.display());
    let command = match deleter {
        // etcd can report a timeout, and goes on. A read waits for the end.
        Deleter::Etcdctl => {
            format!("{etcdctl} del --prefix /jobs/ 2>&1 || until {etcdctl} get x; do :; done")
        }
        Deleter::Etcdtop => format!(
            "{} --endpoints {endpoint} delete --prefix /jobs/ --no-snapshot --yes --confirm {name} 2>&1",
            program()?
        ),
    };
    let Measurement { time, longest_put, .. } = best_of(1, &command, &client)?;
    Ok(format!("{:.1} s, longest put {} ms", time.as_secs_f64(), longest_put.as_millis()))
}
