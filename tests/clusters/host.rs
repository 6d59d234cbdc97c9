//! Real members on the host of etcdtop.

mod advised_settings;
mod local_members;
mod settings;
