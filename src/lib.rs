//! etcdtop: the terminal cockpit for etcd.
//!
//! This library serves the program, its tests and its tools. Its interface can change in any release.
//!
//! # Where to start
//!
//! | to learn | read |
//! |---|---|
//! | how a command starts | [`cli`] |
//! | the data of a cluster | [`model::ClusterView`] and [`model::ClusterEvidence`] |
//! | how etcdtop gets that data | [`poll::ClusterPoller`] |
//! | how it becomes findings and a verdict | [`diagnose::Diagnoser`] |
//! | how a change is planned, confirmed and run | [`ops`] |
//! | how keys and data become a screen | [`dashboard`] |
//!
//! `docs/ARCHITECTURE.md` follows one value from a scrape to a pane, file by file, and lists all modules.
//! `.github/CONTRIBUTING.md` says how to run the tests, and how to add a signal, a rule or an operation.

#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod cli;
pub mod config;
pub mod dashboard;
pub mod etcd;
pub mod host;
pub mod keys;
pub mod kubectl;
pub mod kubernetes;
pub mod lab;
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

use etcdtop_diagnosis::glossary;
pub use etcdtop_diagnosis::{advice, diagnose, model};
