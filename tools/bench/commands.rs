//! Measures the everyday commands beside etcdctl on three small members, and the deletion of a million keys.

use color_eyre::Result;
use color_eyre::eyre::OptionExt;
use etcd_client::Client;
use etcdtop::model::ClusterId;

use super::browser::put_all;
use super::keys::{best_of, start};
use crate::run::program;

const RUNS: usize = 5;
const DELETED_KEYS: usize = 1_000_000;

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

    let (cluster, endpoint, mut client) = start(1).await?;
    let name = ClusterId(client.status().await?.header().ok_or_eyre("no header")?.cluster_id()).short_name();
    let etcdctl = cluster.binaries().etcdctl.display();
    let commands = [
        format!(
            "{} --endpoints {endpoint} delete --prefix /jobs/ --no-snapshot --yes --confirm {name}",
            program()?
        ),
        format!("{etcdctl} --endpoints {endpoint} --command-timeout 5m del --prefix /jobs/"),
    ];
    let mut results = Vec::new();
    for command in commands {
        put_all(&mut client, 0..DELETED_KEYS, 20, |i| format!("/jobs/team-{}/{i}", i % 200)).await?;
        results.push(best_of(1, &format!("exec {command} 2>&1"), &client)?);
    }
    println!("| delete {DELETED_KEYS} keys, one member | {} | {} |", results[1], results[0]);
    Ok(())
}
