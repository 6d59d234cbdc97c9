//! Limits how many etcd members run at the same time, over all tests.
//!
//! Most tests wait more than they compute, so many of them can run at once. But each member needs some CPU time and
//! writes to the disk. With too many members, clusters lose their leaders and tests fail. Learners, restore drills and
//! the shared clusters are not counted.
//!
//! Cores differ in speed. So a test also waits until the CPUs have time to spare. Otherwise etcdtop finds, rightly, that
//! etcd waits for a CPU, and shows that instead of what the test expects.
//!
//! The tests in the module `quiet` together reserve all members, and a few of them run at a time.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use tokio::sync::{Semaphore, SemaphorePermit};

const MEMBERS_PER_CORE: usize = 6;
/// The number of members that the largest test starts.
const MIN_MEMBERS: usize = 9;

/// This many tests run even if other programs use all CPU time.
const MIN_TESTS: usize = 2;
const MIN_SPARE_PERCENT: u64 = 25;
const CPU_SAMPLE_TIME: Duration = Duration::from_millis(250);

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

/// The tests that have got their reservation.
static RUNNING_TESTS: AtomicUsize = AtomicUsize::new(0);
/// Tests start one at a time, so that each sees the load of the one before it.
static NEXT_TEST: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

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
    let test = test_name();
    let is_first = HOLDERS.lock().unwrap_or_else(PoisonError::into_inner).insert(test.clone());
    assert!(is_first, "{test} already has a reservation: reserve all members at once");
    if test.starts_with("quiet::") {
        let permit = QUIET_TESTS.acquire().await.unwrap();
        let all_members = Some(share_all_members().await);
        return Reservation::new(permit, all_members, test);
    }
    let permit = FREE.acquire_many(members.try_into().unwrap()).await.unwrap();
    wait_for_spare_cpu().await;
    Reservation::new(permit, None, test)
}

/// For a test that uses a shared cluster. With a reservation, it has waited already.
pub async fn wait_for_turn() {
    if !HOLDERS.lock().unwrap_or_else(PoisonError::into_inner).contains(&test_name()) {
        wait_for_spare_cpu().await;
    }
}

fn test_name() -> String {
    std::thread::current().name().unwrap_or_default().to_owned()
}

async fn wait_for_spare_cpu() {
    let _turn = NEXT_TEST.lock().await;
    while RUNNING_TESTS.load(Ordering::SeqCst) >= MIN_TESTS {
        let (spare_before, all_before) = cpu_ticks();
        tokio::time::sleep(CPU_SAMPLE_TIME).await;
        let (spare, all) = cpu_ticks();
        if 100 * spare.saturating_sub(spare_before) >= MIN_SPARE_PERCENT * all.saturating_sub(all_before) {
            return;
        }
    }
}

/// Returns the spare CPU time since the boot, and all of it. The lints of `.ci/run` are nice, so their time is spare.
fn cpu_ticks() -> (u64, u64) {
    let stat = std::fs::read_to_string("/proc/stat").unwrap();
    let ticks: Vec<u64> =
        stat.split_whitespace().skip(1).take(7).map(|count| count.parse().unwrap()).collect();
    let [_user, nice, _system, idle, iowait, ..] = ticks[..] else { panic!("{stat}") };
    (nice + idle + iowait, ticks.iter().sum())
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
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(reserve(members))
}

impl Reservation {
    fn new(
        permit: SemaphorePermit<'static>,
        all_members: Option<Arc<SemaphorePermit<'static>>>,
        test: String,
    ) -> Self {
        RUNNING_TESTS.fetch_add(1, Ordering::SeqCst);
        Self { _permit: permit, _all_members: all_members, test, started_at: Instant::now() }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        RUNNING_TESTS.fetch_sub(1, Ordering::SeqCst);
        HOLDERS.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.test);
        // `make test` prints the slowest tests of this file. The wait for the reservation is not included.
        let line = format!("{:6.1} s  {}\n", self.started_at.elapsed().as_secs_f64(), self.test);
        let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join("durations.txt");
        let file = std::fs::OpenOptions::new().create(true).append(true).open(file);
        let _ = file.and_then(|mut f| f.write_all(line.as_bytes()));
    }
}
