//! Tests that need only Rust: the program against a fake etcd, rules on recorded evidence, and the files of the repository.
//! They are one crate, because each additional test program links all dependencies again.

#![allow(clippy::unwrap_used)] // the panic of `unwrap` names the line of the test

#[path = "../common/mod.rs"]
mod common;

mod cli;
mod code;
mod dashboard;
mod diagnose;
mod docs;
mod host;
mod journal;
mod packaging;
mod poll;
mod prometheus;
mod recording;
