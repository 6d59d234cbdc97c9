//! Plays 60 nights of saves with retention on a real member, with losses of data between them.
//! The first nights are fixed, and the others are random. The last snapshot before each loss must stay.
//! `NIGHT_SEEDS=30` plays more sequences.

use std::fs;
use std::path::Path;

use etcd_client::{CompactionOptions, DeleteOptions};
use etcdtop::ops::restore_candidates;
use etcdtop::snapshot::list;
use fastrand::Rng;

use crate::support::saving_host::SavingHost;

const NIGHTS: u32 = 60;
const FIXED_NIGHTS: u32 = 26;
/// The fixed nights in which the cluster loses data.
const FIXED_LOSSES: [u32; 6] = [2, 13, 15, 17, 19, 21];
/// Two for `--keep-last`, and the new one.
const MAX_FILES_WITHOUT_HOLD: usize = 3;

/// The contents of a snapshot file.
type Night = Vec<u8>;

/// 20,000 junk keys are deleted, and ten good nights with 800 keys follow. Then come three installations
/// with 730 keys each, and two wipes with 25 writes after each.
async fn play_fixed_night(host: &mut SavingHost, night: u32) {
    match night {
        1 => host.put_many("junk", 20_000, 0).await,
        2 => {
            host.cluster.etcdctl(&["del", "junk/", "--prefix"]);
            host.put_many("real", 800, 0).await;
        }
        13 | 15 | 17 => {
            host.wipe().await;
            host.put_many(&format!("installation/{night}"), 730, 0).await;
        }
        19 | 21 => {
            host.wipe().await;
            for _ in 0..25 {
                host.put_many(&format!("agent/{night}"), 1, 0).await;
            }
        }
        _ => host.put(&[&night.to_string()]),
    }
}

/// Returns the files for which the advice for a restore has a command.
fn offered_files(directory: &Path) -> Vec<Night> {
    let saved = list(directory).unwrap().snapshots;
    let cluster = saved.iter().find_map(|s| s.metadata.as_ref()?.cluster_id).unwrap();
    restore_candidates(&saved, cluster, None, None).iter().map(|copy| fs::read(&copy.path).unwrap()).collect()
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
    fs::write(host.directory.path().join("restored"), night).unwrap();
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

fn count_holds(names: &[String]) -> usize {
    names.iter().filter(|name| Path::new(name).extension().is_some_and(|e| e == "hold")).count()
}

async fn play(seed: u64) {
    let mut rng = Rng::with_seed(seed);
    let mut host = SavingHost::new().await;
    let directory = host.directory.path().join("b");
    fs::create_dir(&directory).unwrap();
    let mut since_loss: Vec<Night> = Vec::new();
    let mut before_losses: Vec<Night> = Vec::new();
    let mut was_loss = false;
    for night in 1..=NIGHTS {
        let is_fixed = night <= FIXED_NIGHTS;
        let is_loss =
            if is_fixed { FIXED_LOSSES.contains(&night) } else { since_loss.len() > 1 && rng.u8(..5) == 0 };
        // As the guide advises, the operator restores the held file. A second such restore would make
        // two histories alternate, and retention keeps those: see `same_id.rs`.
        let is_repair = !is_fixed && was_loss && rng.u8(..3) == 0;
        was_loss = is_loss;
        if is_fixed {
            if is_loss {
                before_losses.extend(std::mem::take(&mut since_loss).pop());
            }
            Box::pin(play_fixed_night(&mut host, night)).await;
        } else if is_repair {
            restore(&mut host, before_losses.last().unwrap()).await;
            host.put(&[&format!("repaired in night {night}")]);
        } else if is_loss {
            before_losses.extend(since_loss.pop());
            let older = rng.choice(std::mem::take(&mut since_loss)).unwrap();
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
            let is_free = !name.is_empty() && !is_loss && !is_repair && !host.held("b").contains(&name);
            let name = if is_free { &name } else { "etcdctl.db" };
            host.expect(&format!("etcdctl --endpoints=$URL snapshot save b/{name} 2>log"), 0, "");
        }
        // A repair is a data loss only if it loses writes that the snapshots show.
        let any_code = if is_repair { "|| true" } else { "" };
        let save = format!(
            "etcdtop snapshot save b/{name} --endpoints=$URL --keep-last=2 {any_code} # seed {seed}, night {night}"
        );
        let output = host.expect(&save, i32::from(is_loss), "every byte verified");
        if is_repair {
            let previous = since_loss.remove(0);
            if output.contains("is held") {
                before_losses.push(previous);
            }
        }
        let bytes = fs::read(output.lines().next().unwrap()).unwrap();
        since_loss.push(bytes.clone());

        let names = host.names("b");
        let place = format!("seed {seed}, night {night}: {names:?}");
        let own = names.iter().filter(|name| !name.starts_with('.') && *name != "etcdctl.db");
        let files: Vec<_> = own.map(|name| fs::read(directory.join(name)).unwrap()).collect();
        let offered = offered_files(&directory);
        for needed in before_losses.iter().chain([&bytes]) {
            assert!(files.contains(needed) && offered.contains(needed), "{place}");
        }
        assert!(files.len() <= before_losses.len() + MAX_FILES_WITHOUT_HOLD, "{place}");
        // Each file has a metadata file, and a held one also a hold file.
        assert!(names.len() <= 2 * files.len() + count_holds(&names) + 1, "{place}");
    }
    let held_count = host.held("b").len();
    assert_eq!(held_count, count_holds(&host.names("b")), "seed {seed}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn no_sequence_of_nights_loses_the_snapshot_before_a_data_loss() {
    for seed in 0..std::env::var("NIGHT_SEEDS").map_or(3, |count| count.parse().unwrap()) {
        Box::pin(play(seed)).await;
    }
}
