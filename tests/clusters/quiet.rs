//! Tests that need a quiet machine, because their result depends on response times. `make test` runs them last.
//! With plain `cargo test`, only tests that start no cluster run beside them: see `support/capacity.rs`.

mod health;
mod perf;
mod prometheus;
mod upgrade;
