//! Lets `make lint` compile the fuzz targets, as modules of one crate. `make fuzz` runs them.
//! Their own workspace needs a nightly toolchain, and a second build of all libraries.
#![allow(clippy::pedantic, clippy::unwrap_used, clippy::expect_used, reason = "as in their own workspace")]
#![allow(unused_attributes, reason = "each target has `no_main`")]

extern crate self as etcdtop_fuzz;
extern crate self as libfuzzer_sys;

#[path = "fuzz/src/lib.rs"]
mod shared;

#[path = "fuzz/fuzz_targets"]
mod targets {
    mod config;
    mod host;
    mod journal;
    mod log;
    mod member_files;
    mod metadata;
    mod metrics;
    mod recording;
    mod snapshot;
    mod text;
    mod value;
}

pub use shared::*;

/// Takes the same arguments as the macro of libfuzzer-sys, of which a crate can have only one call.
macro_rules! fuzz_target {
    (init: $init:expr, |$input:ident: $kind:ty| $body:block) => {
        const _: fn($kind) = |$input| {
            $init;
            $body
        };
    };
}
use fuzz_target;
