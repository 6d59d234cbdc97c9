//! Tables that `tests/clusters` checks on real etcd, and that `tests/it` compares with the pages in `docs/`.

pub mod lab_answers;
pub mod metrics;
pub mod states;
