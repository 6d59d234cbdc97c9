//! The diagnosis of etcdtop: the data of a cluster, the advice for it, and its findings and verdict.
//!
//! This crate does no I/O. Start with [`diagnose::Diagnoser`].
//! This library serves only etcdtop. Its interface can change in any release.

#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod advice;
pub mod diagnose;
pub mod glossary;
pub mod model;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
