//! Private items that this crate's tests use, by subject. No other crate may use them.

pub mod action_inputs {
    pub use crate::builtin::inputs::{ActionInputs, parse_bool};
}

pub mod blame {
    pub use crate::disk::blame::{Consumer, Room, find_suspects};
    pub use crate::disk::guard::Trend;
}

pub mod budget {
    pub use crate::disk::budget::BudgetShares;
}

pub mod checkout {
    pub use crate::builtin::checkout::{CheckoutRequest, SubmoduleDepth, relative_to_workspace};
}

pub mod churn {
    pub use crate::shortcuts::churn::{ChangedFiles, Churn};
}

pub mod compiler_caches {
    pub use crate::inputs::compiler_caches::with_directories;
}

pub mod container_files {
    pub use crate::container_executor::container_files::home_from_passwd;
}

pub mod container_step {
    pub use crate::container_executor::container_step::{
        create_command_files, environment, parse_command, read_command_files, split_arguments,
    };
}

pub mod credentials {
    pub use crate::builtin::credentials::{server_url, to_ssh_url};
}

pub mod directories {
    pub use crate::disk::directories::{AttemptDirectory, PauseRecord, clear, list_prepared};
}

pub mod driver {
    pub use crate::steps::driver::StepDriver;
}

pub mod failure_excerpt {
    pub use crate::running::failure_excerpt::{StepOutput, TestTexts, excerpt};
}

pub mod forwards {
    pub use crate::container_executor::forwards::{Forwards, ForwardsFile};
}

pub mod hashes {
    pub use crate::disk::hashes::{
        FOLLOW_LINKS_OPTION, HashLimits, LIMITS, hash_within_limits, open_regular_file,
    };
}

pub mod image_materials {
    pub use crate::container_executor::image_materials::repository;
}

pub mod input_errors {
    pub use crate::inputs::error::InputsError;
}

pub mod job_containers {
    pub use crate::inputs::containers::JobContainers;
}

pub mod layers {
    pub use crate::container_executor::layers::key_prefix;
}

pub mod log_pump {
    pub use crate::steps::log_pump::LogPump;
}

pub mod machine_names {
    pub use crate::agent_executor::names::{format, parse};
}

pub mod marks {
    pub use crate::inputs::mark_rules::{JobToken, read as read_rules};
    pub use crate::steps::marking::MarkRules;
}

pub mod materials {
    pub use crate::node::materials::may_stand_for;
}

pub mod memory_ledger {
    pub use crate::container_executor::memory_ledger::{MemoryLedger, MemoryUse, NodeMemory, Overdraft};
}

pub mod mirrors {
    pub use crate::node::mirrors::{commit_retention, evict_mirrors};
}

pub mod node_steps {
    pub use crate::running::node_steps::NodeSteps;
}

pub mod nodejs_lists {
    pub use crate::nodejs::lists::{find_archive, newest_version};
}

pub mod outcome {
    pub use crate::steps::outcome::{
        Conclusion, EXTERNAL_KILL_CODES, PERMIT_EXPIRED_CODES, StopCause, conclude,
    };
}

pub mod payoffs {
    pub use crate::node::payoffs::{AttemptPayoffs, MEASURED, NodePayoffs};
}

pub mod permissions {
    pub use crate::node::permissions::for_event;
}

pub mod pinned_images {
    pub use crate::container_executor::pinned_images::PinnedImages;
}

pub mod plan {
    pub use crate::inputs::plan::max_events;
}

pub mod reads {
    pub use crate::node::reads::add_passed_secrets;
}

pub mod replay {
    pub use crate::steps::replay::NodeStepOutput;
}

pub mod resource_use {
    pub use crate::running::resource_use::{MAX_MILLIS, summarize};
}

pub mod run_variables {
    pub use crate::setup::run_variables::named_variable;
}

pub mod secrets {
    pub use crate::node::secrets::mask_secrets;
}

pub mod setup_errors {
    pub use crate::setup::error::Obstacle;
}

pub mod shell_place {
    pub use crate::steps::shell_place::ShellPlaces;
}

pub mod shell_registry {
    pub use crate::node::shell_registry::{QUEUE_LENGTH, ShellRegistry};
}

pub mod shortcut_payoff {
    pub use crate::shortcuts::payoff::{Payoff, SLOW_RUNS, Usage};
}

pub mod shortcut_rule {
    pub use crate::shortcuts::rule::{Denial, Shortcut, Situation};
}

pub mod size {
    pub use crate::machine::size::JobSize;
}

pub mod spares {
    pub use crate::container_executor::prepared::spare_demands::{Demand, Key, Recipe, plan};
    pub use crate::container_executor::prepared::spares::Spare;
}

pub mod stamp {
    pub use crate::shortcuts::stamp::{Stamp, period_start};
}

pub mod step_context {
    pub use crate::machine::step::RawInputs;
}

pub mod step_errors {
    pub use crate::builtin::error::{CheckoutError, InvalidInput, StepError};
}

pub mod step_results {
    pub use crate::steps::results::BuiltinOutput;
}

pub mod stored {
    pub use crate::disk::stored::{VARIABLES, read_or_write};
}

pub mod symlinks {
    pub use crate::disk::symlinks::resolve;
}

pub mod test_tally {
    pub use crate::running::test_tally::Tally;
}

pub mod tracked {
    pub use crate::setup::tracked::TrackedInputs;
}

pub mod trash {
    pub use crate::disk::trash::Trash;
}

pub mod workspace {
    pub use crate::machine::workspace::{Workspace, folder_name};
}
