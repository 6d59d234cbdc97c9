//! Random sequences of commands and faults on real clusters, while clients write.
//!
//! No acknowledged write may be lost unless a plan announced it, no second cluster may appear, and no step may cost the quorum.
//! A command may refuse or fail: on a busy machine, elections and timeouts are further faults. No check depends on a duration.

mod late_move;
mod operator;
mod site;
mod writers;

use std::collections::BTreeMap;
use std::time::Duration;

use fastrand::Rng;

use crate::common::wait_timeout;
use late_move::check_late_moves;
use operator::run_step;
use site::Site;

const STEPS: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Operation {
    Compact,
    Defragment,
    MoveLeader,
    Delete,
    Disarm,
    RecoverNoSpace,
    /// Saves a snapshot, and restores all members from it.
    Restore,
    Add,
    AddVoter,
    Remove,
    Replace,
    Update,
    /// The other members still run, so this is always a mistake of the user.
    RecoverQuorum,
}

impl Operation {
    const ALL: [Self; 13] = [
        Self::Compact,
        Self::Defragment,
        Self::MoveLeader,
        Self::Delete,
        Self::Disarm,
        Self::RecoverNoSpace,
        Self::Restore,
        Self::Add,
        Self::AddVoter,
        Self::Remove,
        Self::Replace,
        Self::Update,
        Self::RecoverQuorum,
    ];

    /// If a member fails right after the last check of such an operation, the quorum is lost without a mistake of etcdtop.
    const fn changes_quorum(self) -> bool {
        matches!(self, Self::Add | Self::AddVoter | Self::Remove | Self::Replace | Self::Update)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Kill,
    Hang,
}

/// A number selects a voter, modulo the number of voters at that time.
#[derive(Clone, Copy, Debug)]
struct Step {
    operation: Operation,
    member: usize,
    fault: Option<(Fault, usize)>,
    /// The fault comes when the first step of the plan starts, and not before the command.
    /// With a slow leader, it comes during the stall.
    is_fault_late: bool,
    has_nospace: bool,
    /// etcdtop is killed when this step of its plan starts, and is then run again.
    killed_at: Option<u64>,
}

impl Step {
    /// Returns the value of `--move-leader` for a defragmentation.
    const fn move_leader(self) -> Option<bool> {
        match self.member % 6 {
            0 => Some(true),
            2 => Some(false),
            _ => None,
        }
    }

    /// Returns the step for the run after etcdtop was killed. Only a fault that waits for the leader's stall is left.
    fn repeated(self) -> Self {
        let fault = if self.has_slow_leader() { self.fault } else { None };
        Self { killed_at: None, fault, ..self }
    }

    fn has_slow_leader(self) -> bool {
        self.operation == Operation::Defragment && !matches!(self.member % 6, 0 | 4)
    }

    /// Returns the time from the start of the leader's stall to a late fault. etcdtop moves after about 2 s.
    fn fault_delay(self) -> Duration {
        Duration::from_millis(1_000 + 25 * self.member as u64)
    }

    fn random(rng: &mut Rng) -> Self {
        let (operation, member) = (rng.choice(Operation::ALL).unwrap(), rng.usize(..60));
        let fault =
            rng.choice([None, None, Some(Fault::Kill), Some(Fault::Kill), Some(Fault::Hang)]).unwrap();
        let step = Self {
            operation,
            member,
            fault: fault.zip(Some(rng.usize(..60))),
            is_fault_late: rng.bool() && !operation.changes_quorum(),
            has_nospace: rng.u8(..8) == 0
                || matches!(operation, Operation::Disarm | Operation::RecoverNoSpace),
            killed_at: rng.choice([None, None, None, Some(1), Some(2)]).unwrap(),
        };
        match operation {
            Operation::RecoverQuorum => {
                Self { fault: Some((Fault::Kill, member)), is_fault_late: false, ..step }
            }
            _ => step,
        }
    }
}

/// The number of commands by operation and exit code.
type Tally = BTreeMap<(Operation, i32), usize>;

/// Returns the number of late moves.
async fn run_sequence(seed: u64, tally: &mut Tally) -> Result<usize, String> {
    let (mut rng, mut site) = (Rng::with_seed(seed), Site::start().await);
    let mut late_moves = 0;
    for step in (0..STEPS).map(|_| Step::random(&mut rng)) {
        println!("seed {seed}: {step:?}");
        let code = Box::pin(run_step(&mut site, step)).await?;
        *tally.entry((step.operation, code)).or_default() += 1;
        let earlier_moves = late_moves;
        late_moves = check_late_moves(&site.job.journal())?;
        if step.operation == Operation::Defragment
            && step.move_leader() == Some(false)
            && late_moves > earlier_moves
        {
            return Err("a late move with --move-leader=false".into());
        }
    }
    println!("seed {seed}: late moves: {late_moves}");
    site.check_writes().await?;
    Ok(late_moves)
}

/// `FAULT_SEEDS` is one seed, or a range such as `1-200`. The default seeds have a restore, and killed and hung members.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow; make test-faults runs 200 seeds"]
async fn sequences_do_no_harm() {
    let seeds = std::env::var("FAULT_SEEDS").unwrap_or_else(|_| "11-13".into());
    let (first, last) = seeds.split_once('-').unwrap_or((&seeds, &seeds));
    let mut tally = Tally::new();
    let (first, last): (u64, u64) = (first.parse().unwrap(), last.parse().unwrap());
    let mut late_moves = 0;
    for seed in first..=last {
        match Box::pin(run_sequence(seed, &mut tally)).await {
            Ok(count) => late_moves += count,
            Err(harm) => panic!("{harm}\nTo repeat this sequence: make test-faults SEEDS={seed}"),
        }
    }
    println!("commands by operation and exit code: {tally:?}");
    println!("late moves: {late_moves}");
    // A program that refuses everything does no harm either.
    let must_work = |operation: &&Operation| last - first >= 30 && **operation != Operation::RecoverQuorum;
    for operation in Operation::ALL.iter().filter(must_work) {
        assert!(tally.contains_key(&(*operation, 0)), "{operation:?} has never worked");
    }
    assert!(last - first < 100 || late_moves > 0, "no sequence had a late move");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: tests a test"]
async fn each_check_finds_its_harm() {
    let mut site = Site::start().await;
    site.check_writes().await.unwrap();
    let key = site.writers.first_key();
    crate::common::wait_for("the deletion", || site.cluster.try_etcdctl(&["del", &key]).ok());
    let harm = site.check_writes().await.unwrap_err();
    assert!(harm.contains("lacks the acknowledged write") && harm.contains(&key), "{harm}");

    // A restart of one member while another one is down.
    site.stop(1);
    site.stop(2);
    site.timeout = Duration::from_secs(1);
    assert!(site.check_quorum().await.unwrap_err().contains("the quorum is lost"));
    site.timeout = wait_timeout();

    // The new cluster has the id of the old one.
    site.cluster.set_flag(2, "--force-new-cluster", "true");
    site.repair();
    assert!(site.check_members().await.unwrap_err().contains("a second cluster"));
}
