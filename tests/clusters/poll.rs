//! What the poller reads from real members.

mod indirect_endpoints;
mod member_states;
mod memory;
mod metrics;
mod same_id;
