//! Plays 60 nights of saves with retention on a real member, with random losses of data between them.
//! `NIGHT_SEEDS=30` plays more sequences.

use std::fs;

use etcd_client::{CompactionOptions, DeleteOptions, GetOptions};
use fastrand::Rng;

use crate::support::saving_host::SavingHost;

const NIGHTS: u32 = 60;
/// Two for `--keep-last`, the new one, and three held ones.
const MAX_OWN_FILES: usize = 6;

/// A snapshot as the test has seen it.
#[derive(Clone)]
struct Night {
    bytes: Vec<u8>,
    keys_without_lease: usize,
}

/// Writes and deletes keys, and compacts. Most keys can have a lease, and be gone the next day.
async fn churn(host: &SavingHost, rng: &mut Rng, night: u32) {
    let mut client = host.client().await;
    host.put_many(&format!("day/{night}"), rng.u64(1..40), 0).await;
    for prefix in [format!("day/{}/", night.saturating_sub(5)), "events/".into()] {
        client.delete(prefix, Some(DeleteOptions::new().with_prefix())).await.unwrap();
    }
    if rng.bool() {
        host.put_many("events", 500, client.lease_grant(86_400, None).await.unwrap().id()).await;
    }
    let revision = client.put("leader", night.to_string(), None).await.unwrap().header().unwrap().revision();
    if rng.bool() {
        client.compact(revision, Some(CompactionOptions::new().with_physical())).await.unwrap();
    }
}

async fn restore(host: &mut SavingHost, night: &Night) {
    fs::write(host.directory.path().join("restored"), &night.bytes).unwrap();
    host.restore("restored").await;
}

async fn lose_data(host: &mut SavingHost, rng: &mut Rng, older: &Night, night: u32) {
    match rng.u8(..3) {
        0 => return drop(host.cluster.etcdctl(&["del", "", "--prefix"])),
        1 => host.wipe().await,
        _ => restore(host, older).await,
    }
    // The new history may pass the revision of the old one.
    let mut client = host.client().await;
    for _ in 0..rng.choice([0, 1, 300]).unwrap() {
        client.put("leader", night.to_string(), None).await.unwrap();
    }
}

async fn count_keys(host: &SavingHost) -> usize {
    let all = host.client().await.get("", Some(GetOptions::new().with_all_keys())).await.unwrap();
    all.kvs().iter().filter(|kv| kv.lease() == 0).count()
}

async fn play(seed: u64) {
    let mut rng = Rng::with_seed(seed);
    let mut host = SavingHost::new().await;
    let directory = host.directory.path().join("b");
    fs::create_dir(&directory).unwrap();
    let mut since_drop: Vec<Night> = Vec::new();
    let mut before_drops: Vec<Night> = Vec::new();
    let mut was_drop = false;
    for night in 1..=NIGHTS {
        let is_drop = since_drop.len() > 1 && rng.u8(..5) == 0;
        // As the guide advises, the operator restores the held file. A second such restore would make
        // two histories alternate, and retention keeps those: see `same_id.rs`.
        let is_repair = was_drop && rng.u8(..3) == 0;
        was_drop = is_drop;
        if is_repair {
            restore(&mut host, before_drops.last().unwrap()).await;
            host.put(&[&format!("repaired in night {night}")]);
        } else if is_drop {
            before_drops.extend(since_drop.pop());
            let older = rng.choice(std::mem::take(&mut since_drop)).unwrap();
            lose_data(&mut host, &mut rng, &older, night).await;
        } else {
            churn(&host, &mut rng, night).await;
        }
        let name = match seed % 3 {
            0 => String::new(),
            1 => "s.db".into(),
            _ => format!("weekday-{}.db", night % 7),
        };
        if rng.u8(..5) == 0 {
            // etcdctl would destroy the good file after a loss, and a held file at any time.
            let is_free = !name.is_empty() && !is_drop && !is_repair && !host.held("b").contains(&name);
            let name = if is_free { &name } else { "etcdctl.db" };
            host.expect(&format!("etcdctl --endpoints=$URL snapshot save b/{name} 2>log"), 0, "");
        }
        // A repair is a drop only if it loses writes that the snapshots show.
        let any_code = if is_repair { "|| true" } else { "" };
        let save = format!(
            "etcdtop snapshot save b/{name} --endpoints=$URL --keep-last=2 {any_code} # seed {seed}, night {night}"
        );
        let output = host.expect(&save, i32::from(is_drop), "every byte verified");
        if is_repair {
            let previous = since_drop.remove(0);
            if output.contains("is held") {
                before_drops.push(previous);
            }
        }
        let bytes = fs::read(output.lines().next().unwrap()).unwrap();
        since_drop.push(Night { bytes, keys_without_lease: count_keys(&host).await });

        let names = host.names("b");
        let place = format!("seed {seed}, night {night}: {names:?}");
        let own = names.iter().filter(|name| !name.starts_with('.') && *name != "etcdctl.db");
        let files: Vec<_> = own.map(|name| fs::read(directory.join(name)).unwrap()).collect();
        assert!(files.len() <= MAX_OWN_FILES && names.len() <= 2 * files.len() + 4, "{place}");
        let present = before_drops.iter().filter(|night| files.contains(&night.bytes));
        let most_keys = before_drops.iter().map(|night| night.keys_without_lease).max();
        assert_eq!(present.map(|night| night.keys_without_lease).max(), most_keys, "{place}");
        assert!(before_drops.iter().rev().take(2).all(|night| files.contains(&night.bytes)), "{place}");
    }
    assert!(before_drops.len() > 3, "seed {seed} does not reach the limit of held files");
    assert_eq!(host.held("b").len(), 3, "seed {seed}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-rest: slow"]
async fn no_sequence_of_nights_loses_the_snapshot_before_a_drop() {
    for seed in 0..std::env::var("NIGHT_SEEDS").map_or(3, |count| count.parse().unwrap()) {
        Box::pin(play(seed)).await;
    }
}
