//! Rolling defragmentation.

mod defaults;
mod etcd_defrag;
mod late_move;
mod liveness;
mod other_clients;
