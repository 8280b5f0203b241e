//! Controls the steps of a job: which step comes next, with which inputs, and what the job's result is.
//!
//! [`StepSequencer`] is told what happened and returns the next thing to do. It must be deterministic,
//! because a restarted node replays the job's history to rebuild the state. Rules: GitHub, "Workflow syntax"
//! and "Contexts"; actions/runner `src/Runner.Worker/StepsRunner.cs`, `Handlers/CompositeActionHandler.cs`.

mod background;
mod carry_over;
pub mod commands;
mod completion;
mod conclude;
mod containers;
mod contexts;
mod error;
mod evaluate;
mod files;
mod frame;
mod limits;
pub mod matchers;
mod order;
mod order_result;
mod prepare;
mod programs;
mod report;
mod resolve_action;
mod sequencer;
mod server_url;
mod shell;

pub use crate::expression::from_json;
pub use error::{FieldError, FieldProblem, ServicesError};
pub use files::last_value;
pub use order::{
    ActionLookup, ActionRequest, Args, Image, Mode, NextAction, SequencerInput, StepOrder, StepWork,
};
pub use order_result::{BuiltInResult, EnvironmentFiles, OrderResult, PostState};
pub use prepare::is_logged_evaluated;
pub use programs::input_variable;
pub use report::{JobResult, StepNotice};
pub use sequencer::{POST_HEADING, StepSequencer};
