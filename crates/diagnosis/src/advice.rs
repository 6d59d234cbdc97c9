//! What the user should do next: steps, command lines, and the commands and paths of each installation.
//! No I/O.
//!
//! Much of it is written as methods of the types of `model`, so that `model` itself has no advice.

pub mod causes;
pub mod change;
pub mod cluster;
pub mod commands;
pub mod copy_table;
pub mod full_disk;
pub mod grant;
pub mod guide;
pub mod installation;
pub mod liveness;
pub mod local_etcd;
pub(crate) mod network;
pub mod next_step;
pub(crate) mod open_files;
pub mod programs;
pub(crate) mod reconfigure;
pub mod setting;
pub mod verbs;
