//! Tests with real etcd clusters, with a fault proxy, and with etcdtop in a pseudo terminal.
//! All tests are one crate, because each additional test program links all dependencies again.

#![allow(clippy::unwrap_used)] // the panic of `unwrap` names the line of the test

mod alone;
mod architecture;
mod backups;
mod blocked_output;
mod broken_clusters;
mod cli;
mod cluster_selection;
mod dashboard;
mod delete;
mod demo;
mod diagnose;
mod diagnosis;
mod docs;
mod drill;
mod etcd_defrag;
mod fake;
mod faults;
mod fleet;
mod follow;
mod get;
mod headless;
mod hostile;
mod included_recording;
mod indirect_endpoints;
mod keys;
mod kubernetes_objects;
mod lab;
mod lock;
mod matrix;
mod member;
mod misleading_states;
mod mixin;
mod nightly_snapshots;
mod operating;
mod ops;
mod other_clients;
mod other_process;
mod packaging;
mod paste;
mod replay;
mod restart;
mod restore;
mod restore_member;
mod revision_limits;
mod same_id;
mod scrape;
mod snapshot;
mod snapshot_folder;
mod states;
mod stored_formats;
mod support;
mod this_host;
mod unhealthy_clusters;
