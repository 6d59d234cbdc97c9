//! Rules about members that are down, and the quorum.

pub mod advice;
pub mod local_cause;
pub mod local_member;
pub mod missing_voters;
pub mod outage;
pub mod pod;
pub mod recovery;
pub mod restarts;
pub mod start_advice;
