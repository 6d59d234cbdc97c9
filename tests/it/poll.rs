//! The poller against a fake etcd.

mod rare_responses;
mod scrape;
