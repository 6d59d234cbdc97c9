//! Tests on real etcd. `make test` fetches it and runs them.
//!
//! A test with `#[ignore]` is slow, or needs root, an older etcd or another tool. Its reason names
//! the make target that runs it: `make test-guards` or `make test-all`.

#![allow(clippy::unwrap_used, clippy::expect_used)] // their panic names the line of the test

#[path = "../common/mod.rs"]
mod common;

mod cli;
mod dashboard;
mod diagnose;
mod docs;
mod etcd;
mod host;
mod keys;
mod kubectl;
mod lab;
mod ops;
mod packaging;
mod poll;
mod prometheus;
mod quiet;
mod snapshot;
mod support;
