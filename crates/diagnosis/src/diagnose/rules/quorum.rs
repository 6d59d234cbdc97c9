//! Rules about members that are down, voters, learners and the quorum.

pub mod advice;
mod file_limit;
pub mod membership;
pub(crate) mod missing_voters;
pub mod outage;
pub mod pod;
pub mod recovery;
pub(crate) mod unhealthy_member;
