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
mod private_output;
mod random_nights;
mod rollback_points;
mod second_save;
mod source;
mod v2_keys;
