//! Rolling defragmentation.

mod defaults;
mod early_move;
mod etcd_defrag;
mod full_disk;
mod late_move;
mod liveness;
mod other_clients;
