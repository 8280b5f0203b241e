//! Tests single parts of the crate. Private items come from `raft_store::internals`.

mod address_book;
mod changes;
mod checkpoints;
mod clock;
mod disk_space;
mod encoding;
mod failed_join;
mod identity;
mod join;
mod join_token;
mod log_frame;
mod log_mark;
mod log_record;
mod markers;
mod network;
mod options;
mod proposer;
mod quarantine;
mod quarantine_rules;
mod random;
mod server;
mod snapshot_dir;
mod snapshot_trigger;
mod timekeeper;
mod voting_rules;
mod wire;
