//! Private items that this crate's tests use, with a module for each subject. No other crate may use them.

pub mod api_parameters {
    pub use crate::raw_api::parameters::insert;
}

pub mod artifact_download {
    pub use crate::artifacts::download::DownloadFolder;
}

pub mod audit {
    pub use crate::audit::to_line;
}

pub mod checkout {
    pub use crate::workflow_run::checkout::{check_workflow_path, repo_name};
}

pub mod differences {
    pub use crate::compare::differences::{Search, find};
    pub use crate::compare::members::Slice;
}

pub mod env_file {
    pub use crate::env_file::parse;
}

pub mod event_file {
    pub use crate::event_file::parse;
}

pub mod gh_runs {
    pub use crate::gh::runs::{FIELDS, describe_run, job_number, status};
    pub use crate::reference::run_of_job_number;
}

pub mod help {
    pub use crate::help::{GROUPS, PLURALS};
}

pub mod hidden_input {
    pub use crate::hidden_input::read_keys;
}

pub mod hints {
    pub use crate::hints::{LIST_COMMANDS, for_failure, for_problem};
}

pub mod host_file {
    pub use crate::network::host_file::parse;
}

pub mod job_output {
    pub use crate::workflow_run::job_output::{MAX_LINE_BYTES, for_terminal, take_lines};
}

pub mod jq {
    pub use crate::jq::{Error, Expression};
}

pub mod lint {
    pub use crate::lint::find_twin_trigger;
}

pub mod live_view {
    pub use crate::live_view::job_line;
}

pub mod log_screen {
    pub use crate::logs::screen::TerminalFilter;
}

pub mod log_selection {
    pub use crate::logs::selection::parse_since;
}

pub mod paths {
    pub use crate::paths::{is_plain_on_windows, matching_files};
}

pub mod policy_file {
    pub use crate::policy_file::parse;
    pub use crate::toml_file::TomlFile;
}

pub mod pull_requests {
    pub use crate::pull_requests::exit_code;
}

pub mod reference {
    pub use crate::reference::{Error, JobName, Reference, RunName};
}

pub mod resolve {
    pub use crate::resolve::find_job;
}

pub mod run_head {
    pub use crate::runs::head::{is_push_missing, is_unbuilt};
    pub use crate::runs::verdict::CommitReport;
}

pub mod run_verdict {
    pub use crate::runs::verdict::select_checks;
}

pub mod shell_input {
    pub use crate::shell::input::completes_escape;
}

#[cfg(unix)]
pub mod signals {
    pub use crate::system::is_ignored;
}

pub mod single_job {
    pub use crate::workflow_run::single_job::{ReduceError, reduce};
}

pub mod sse {
    pub use crate::sse::{Event, EventTooLong, MAX_EVENT_BYTES, Parser};
}

pub mod table {
    pub use crate::table::last_cell_range;
}

pub mod top {
    pub use crate::top::draw::draw;
    pub use crate::top::snapshot::Snapshot;
    pub use crate::top::view::{KeyAction, Pane, View};
}

pub mod working_tree {
    pub use crate::workflow_run::working_tree::{merge_refs, quote_path};
}
