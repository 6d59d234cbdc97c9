//! What can go wrong in the simulated cluster.

use crate::ops::event::StopMode;

#[derive(Clone, Copy, Debug)]
pub enum SimFault {
    Crash(usize),
    Hang(usize),
    Recover(usize),
    Lag(usize),
    /// The member has a lag until this second, and it shrinks.
    ShrinkingLag(usize, u64),
    CatchUp(usize),
    NewLeader(usize),
    Corrupt,
    /// The response to the next call is lost, but etcd carries the call out.
    LostResponse,
    /// The response to the next call is lost, and etcd finishes it after this many seconds.
    LateFinish(u64),
    /// The response to the next call is lost: its member hangs for some seconds, and reads the call some
    /// seconds after that.
    LateStart(u64, u64),
    /// The member crashes before it carries out the next call.
    CrashInCall,
    /// The member carries out the next call, is killed before its response, and runs again after this many seconds.
    RestartInCall(u64),
    /// The next call fails with an error that proves that nothing was done.
    RefusedCall,
    /// So many moves of the leader fail like [`Self::RefusedCall`].
    RefusedMoves(usize),
    /// From now on a client has a lease. The simulation allows no late move.
    ClientHasLease,
    /// The next connection fails.
    NoConnection,
    /// All further connections lead to another server.
    WrongServer,
    /// Another client has compacted a newer revision before the next call.
    AlreadyCompacted,
    /// Another client defragments a member.
    OtherClientDefragments(usize),
    /// The next call fails with one of [`ERRORS`].
    Error(usize),
    /// There is no leader for this many seconds, then the next voter is the leader.
    Election(u64),
    /// From now on a `Status` takes this many milliseconds.
    SlowStatus(u64),
    /// From now on `/metrics` take this many milliseconds.
    SlowMetrics(u64),
    /// Another client saves a snapshot of a member for this many seconds.
    OtherClientSaves(usize, u64),
    /// The disk of the journal is full from now on.
    JournalFull,
    StopRequested(StopMode),
    /// The next call never returns, and [`StopMode::Abandon`] is requested meanwhile.
    EndlessCall,
}

/// Errors of etcd while it is overloaded or elects a leader.
pub const ERRORS: [(tonic::Code, &str); 5] = [
    (tonic::Code::Unavailable, "etcdserver: request timed out"),
    (tonic::Code::Unavailable, "etcdserver: leader changed"),
    (tonic::Code::Unavailable, "etcdserver: no leader"),
    (tonic::Code::ResourceExhausted, "etcdserver: too many requests"),
    (tonic::Code::FailedPrecondition, "etcdserver: not leader"),
];
