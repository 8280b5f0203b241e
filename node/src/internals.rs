//! Private items that this crate's tests and benchmarks use, with a module for each subject. No other crate may use them.

pub mod abandoned_runs {
    pub use crate::cli::local_run::abandoned::{DATA_DIR, create_run_dir, find_abandoned};
}

pub mod backup_bucket {
    pub use crate::backups::bucket::BackupBucket;
}

pub mod backup_folder {
    pub use crate::backups::folder::LocalFolder;
}

pub mod backup_names {
    pub use crate::backups::names::{format, parse, sort};
}

pub mod backup_rotation {
    pub use crate::backups::rotation::{surplus, to_free};
}

pub mod backup_schedule {
    pub use crate::backups::schedule::Schedule;
}

pub mod boot_id {
    pub use crate::server::boot::{hardware_address, new_boot_id};
}

pub mod config_extract {
    pub use crate::config::extract::extract;
}

pub mod connection_slots {
    pub use crate::http::slots::{ConnectionCounts, PATIENCE, SEARCH_INTERVAL};
}

pub mod doctor {
    pub use crate::cli::doctor::finding::{Check, Finding, Outcome, PATIENCE};
    pub use crate::cli::doctor::reach::{Caller, Contact, Obstacle};
    pub use crate::cli::doctor::subject::Stage;
}

pub mod doctor_clock {
    pub use crate::cli::doctor::clock::{Reading, judge};
}

pub mod doctor_disks {
    pub use crate::cli::doctor::disks::{Disk, Purpose, judge, judge_owner};
}

pub mod doctor_docker {
    pub use crate::cli::doctor::docker::{Circumstances, judge, judge_silence};
}

pub mod doctor_host_rules {
    pub use crate::cli::doctor::host_rules::{forwarding_fault, judge_node_networks, judge_ports};
}

pub mod doctor_job_answers {
    pub use crate::cli::doctor::job_answers::{Answers, judge_local_server};
}

pub mod doctor_limits {
    pub use crate::cli::doctor::limits::{Limits, judge, judge_git};
}

pub mod doctor_peers {
    pub use crate::cli::doctor::peers::judge_advertised;
}

pub mod doctor_remedies {
    pub use crate::cli::doctor::remedies::{for_container, for_pull};
}

pub mod doctor_report {
    pub use crate::cli::doctor::report::{redact, redact_url};
}

pub mod doctor_routes {
    pub use crate::cli::doctor::routes::{judge_overlaps, parse};
}

pub mod git_server {
    pub use crate::cli::local_run::git_server::parse_request;
}

pub mod headroom {
    pub use crate::headroom::{MIN_PIDS, pids_per_job, slots_with_pids};
}

pub mod logging {
    pub use crate::logging::start;
}

pub mod node_slots {
    pub use crate::server::slots::choose;
}

pub mod old_settings {
    pub use crate::cli::setup::config_file::ConfigFile;
    pub use crate::cli::setup::old_settings::{SourceBucket, suggest};
}

pub mod open_files {
    pub use crate::open_files::{fit_connection_limit, max_connections};
}

pub mod setup_machine {
    pub use crate::cli::setup::machine::{node_name, parse_host};
}
