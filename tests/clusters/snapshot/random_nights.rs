//! Plays 60 nights of saves with retention on a real member, with losses of data between them.
//! The first nights are fixed, and the others are random.
//! `NIGHT_SEEDS=30` plays more sequences.

use std::fs;
use std::path::Path;

use etcd_client::{CompactionOptions, DeleteOptions, GetOptions};
use etcdtop::ops::newest_good_snapshot;
use etcdtop::snapshot::list;
use fastrand::Rng;

use crate::support::saving_host::SavingHost;

const NIGHTS: u32 = 60;
const FIXED_NIGHTS: u32 = 8;
/// Two for `--keep-last`, the new one, and the three held ones that always stay.
const MAX_OWN_FILES: usize = 6;

/// A snapshot as the test has seen it.
#[derive(Clone)]
struct Night {
    bytes: Vec<u8>,
    keys_without_lease: usize,
}

impl Night {
    const fn can_stand_in_for(&self, earlier: &Self) -> bool {
        self.keys_without_lease * 10 >= earlier.keys_without_lease * 9
    }
}

/// 2,000 junk keys are deleted, 800 real keys follow, and then three wipes. Each even night is a drop.
async fn play_fixed_night(host: &mut SavingHost, night: u32) {
    match night {
        1 => {
            host.put(&["agent"]);
            host.put_many("junk", 2_000, 0).await;
        }
        2 => drop(host.cluster.etcdctl(&["del", "junk/", "--prefix"])),
        3 => host.put_many("real", 800, 0).await,
        5 | 7 => host.put_many("few", 20, 0).await,
        _ => {
            // The key of the agent has its old create revision, so only the number of keys shows this wipe.
            let before = host.client().await.status().await.unwrap().header().unwrap().revision();
            host.wipe().await;
            let mut client = host.client().await;
            for _ in 0..before {
                client.put("key", night.to_string(), None).await.unwrap();
            }
            client.compact(before + 1, Some(CompactionOptions::new().with_physical())).await.unwrap();
        }
    }
}

/// Returns the keys without a lease of the snapshot that the advice for a restore names.
fn advised_keys(directory: &Path) -> Option<u64> {
    let saved = list(directory).unwrap().snapshots;
    let cluster = saved.iter().find_map(|s| s.metadata.as_ref()?.cluster_id)?;
    let good = newest_good_snapshot(&saved, cluster, None, jiff::Timestamp::now())?;
    saved.into_iter().find(|s| s.path == good.file)?.metadata?.keys_without_lease
}

/// Checks that the right snapshots from before the drops are among `files`.
/// Returns how many files the directory may have.
fn check_files(files: &[Vec<u8>], before_drops: &[Night], place: &str) -> usize {
    let is_present = |night: &Night| files.contains(&night.bytes);
    let present = before_drops.iter().filter(|night| is_present(night));
    let most_keys = before_drops.iter().map(|night| night.keys_without_lease).max();
    assert_eq!(present.map(|night| night.keys_without_lease).max(), most_keys, "{place}");
    assert!(before_drops.iter().rev().take(2).all(is_present), "{place}");
    let mut max_files = MAX_OWN_FILES;
    for (at, night) in before_drops.iter().enumerate() {
        let mut stand_ins = before_drops[at + 1..].iter().filter(|later| later.can_stand_in_for(night));
        if !is_present(night) {
            assert!(stand_ins.next().is_some(), "{} keys are lost: {place}", night.keys_without_lease);
        } else if at + 2 < before_drops.len() && !stand_ins.any(is_present) {
            max_files += usize::from(Some(night.keys_without_lease) != most_keys);
        }
    }
    max_files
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

fn count_holds(names: &[String]) -> usize {
    names.iter().filter(|name| Path::new(name).extension().is_some_and(|e| e == "hold")).count()
}

async fn play(seed: u64) {
    let mut rng = Rng::with_seed(seed);
    let mut host = SavingHost::new().await;
    let directory = host.directory.path().join("b");
    fs::create_dir(&directory).unwrap();
    let mut since_drop: Vec<Night> = Vec::new();
    let mut before_drops: Vec<Night> = Vec::new();
    let mut was_drop = false;
    let mut last_max_files = 0;
    for night in 1..=NIGHTS {
        let is_fixed = night <= FIXED_NIGHTS;
        let is_drop =
            if is_fixed { night.is_multiple_of(2) } else { since_drop.len() > 1 && rng.u8(..5) == 0 };
        // As the guide advises, the operator restores the held file. A second such restore would make
        // two histories alternate, and retention keeps those: see `same_id.rs`.
        let is_repair = !is_fixed && was_drop && rng.u8(..3) == 0;
        was_drop = is_drop;
        if is_fixed {
            if is_drop {
                before_drops.extend(std::mem::take(&mut since_drop).pop());
            }
            Box::pin(play_fixed_night(&mut host, night)).await;
        } else if is_repair {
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
        let max_files = check_files(&files, &before_drops, &place);
        // Retention runs before the save, so it removes a file only in the night after its hold has ended.
        assert!(files.len() <= max_files.max(last_max_files), "{place}");
        last_max_files = max_files;
        // Each file has a metadata file, and a held one also a hold file.
        assert!(names.len() <= 2 * files.len() + count_holds(&names) + 1, "{place}");
        if (3..=FIXED_NIGHTS).contains(&night) {
            assert_eq!(advised_keys(&directory), Some(801), "{place}");
        }
    }
    let held_count = host.held("b").len();
    assert_eq!(held_count, count_holds(&host.names("b")), "seed {seed}");
    assert!(held_count < before_drops.len(), "seed {seed} ends no hold");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn no_sequence_of_nights_loses_the_snapshot_before_a_drop() {
    for seed in 0..std::env::var("NIGHT_SEEDS").map_or(3, |count| count.parse().unwrap()) {
        Box::pin(play(seed)).await;
    }
}
