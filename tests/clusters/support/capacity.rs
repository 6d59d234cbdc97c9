//! Limits how many etcd members run at the same time, over all tests.
//!
//! Most tests wait more than they compute, so many of them can run at once. But each member needs some CPU time and
//! writes to the disk. With too many members, clusters lose their leaders and tests fail. Learners, restore drills and
//! the shared clusters are not counted.
//!
//! The tests in the module `quiet` together reserve all members, and a few of them run at a time.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;
use std::sync::{Arc, LazyLock, Mutex, PoisonError, Weak};
use std::time::Instant;

use tokio::sync::{Semaphore, SemaphorePermit};

const MEMBERS_PER_CORE: usize = 6;
/// The number of members that the largest test starts.
const MIN_MEMBERS: usize = 9;

static CAPACITY: LazyLock<usize> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    (cores * MEMBERS_PER_CORE).max(MIN_MEMBERS)
});

static FREE: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(*CAPACITY));
/// These tests mostly wait, so three of them leave even a machine with two cores nearly idle.
static QUIET_TESTS: Semaphore = Semaphore::const_new(3);
/// The permit for all members, while a test of `quiet` holds it.
static ALL_MEMBERS: tokio::sync::Mutex<Weak<SemaphorePermit<'static>>> =
    tokio::sync::Mutex::const_new(Weak::new());
/// Names of the tests that hold a reservation.
static HOLDERS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Allows a test to run a number of members. The members are free again when the reservation is dropped.
pub struct Reservation {
    _permit: SemaphorePermit<'static>,
    _all_members: Option<Arc<SemaphorePermit<'static>>>,
    test: String,
    started_at: Instant,
}

/// Waits until `members` more members may run.
///
/// # Panics
/// If the test already has a reservation: two tests that wait for a second one could block each other.
pub async fn reserve(members: usize) -> Reservation {
    let test = std::thread::current().name().unwrap_or_default().to_owned();
    let is_first = HOLDERS.lock().unwrap_or_else(PoisonError::into_inner).insert(test.clone());
    assert!(is_first, "{test} already has a reservation: reserve all members at once");
    if test.starts_with("quiet::") {
        let permit = QUIET_TESTS.acquire().await.unwrap();
        let all_members = Some(share_all_members().await);
        return Reservation { _permit: permit, _all_members: all_members, test, started_at: Instant::now() };
    }
    let permit = FREE.acquire_many(members.try_into().unwrap()).await.unwrap();
    Reservation { _permit: permit, _all_members: None, test, started_at: Instant::now() }
}

async fn share_all_members() -> Arc<SemaphorePermit<'static>> {
    let mut shared = ALL_MEMBERS.lock().await;
    if let Some(permit) = shared.upgrade() {
        return permit;
    }
    let permit = Arc::new(FREE.acquire_many((*CAPACITY).try_into().unwrap()).await.unwrap());
    *shared = Arc::downgrade(&permit);
    permit
}

/// Like [`reserve`], for tests without an async runtime.
pub fn reserve_blocking(members: usize) -> Reservation {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(reserve(members))
}

impl Drop for Reservation {
    fn drop(&mut self) {
        HOLDERS.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.test);
        // `make test` prints the slowest tests of this file. The wait for the reservation is not included.
        let line = format!("{:6.1} s  {}\n", self.started_at.elapsed().as_secs_f64(), self.test);
        let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join("durations.txt");
        let file = std::fs::OpenOptions::new().create(true).append(true).open(file);
        let _ = file.and_then(|mut f| f.write_all(line.as_bytes()));
    }
}
