//! Rules about a member that does not start or keeps ending, from the files and the log on its host.

pub mod member_down;
pub mod restarts;
pub mod start_advice;
