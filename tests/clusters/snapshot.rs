//! Snapshots of real clusters: saves, copies, retention and drills.

mod contexts;
mod copies;
mod directory;
mod drill;
mod etcdutl;
pub mod formats;
mod holds;
mod nightly;
mod no_hold;
mod random_nights;
mod second_save;
