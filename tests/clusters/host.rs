//! Real members on the host of etcdtop.

mod local_members;
mod settings;
