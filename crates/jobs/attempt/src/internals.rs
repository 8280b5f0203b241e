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

pub mod input_errors {
    pub use crate::inputs::error::InputsError;
}

pub mod job_containers {
    pub use crate::inputs::containers::{JobContainers, VolumeOwner};
}

pub mod log_pump {
    pub use crate::steps::log_pump::LogPump;
}

pub mod marks {
    pub use crate::inputs::mark_rules::{JobToken, read as read_rules};
    pub use crate::steps::marking::MarkRules;
}

pub mod materials {
    pub use crate::node::materials::may_stand_for;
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

pub mod permissions {
    pub use crate::node::permissions::for_event;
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

pub mod secrets {
    pub use crate::node::secrets::mask_secrets;
}

pub mod shell_place {
    pub use crate::steps::shell_place::ShellPlaces;
}

pub mod shell_registry {
    pub use crate::node::shell_registry::{QUEUE_LENGTH, ShellRegistry};
}

pub mod size {
    pub use crate::machine::size::JobSize;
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

pub mod test_tally {
    pub use crate::running::test_tally::Tally;
}

pub mod workspace {
    pub use crate::machine::workspace::{Workspace, folder_name};
}
