//! etcdtop: the terminal cockpit for etcd.
//!
//! docs/ARCHITECTURE.md lists the modules and which of them may use which.
//! `tests/it/code/modules.rs` checks that.

#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod advice;
pub mod cli;
pub mod config;
pub mod dashboard;
pub mod diagnose;
pub mod drill;
pub mod etcd;
pub mod glossary;
pub mod host;
pub mod keys;
pub mod kubectl;
pub mod kubernetes;
pub mod lab;
pub mod model;
pub mod ops;
mod os;
pub mod poll;
pub mod prometheus;
pub mod protobuf;
pub mod recording;
mod resolver;
pub mod sandbox;
pub mod snapshot;
#[cfg(test)]
pub(crate) mod testing;
