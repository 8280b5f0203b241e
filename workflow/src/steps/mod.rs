//! Controls the steps of a job: which step comes next, with which inputs, and what the job's result is.
//!
//! [`Course`] receives what happened and returns the next thing to do, one at a time. It is deterministic,
//! because a node that restarts repeats everything from the start. Rules: GitHub, "Workflow syntax" and
//! "Contexts"; actions/runner `src/Runner.Worker/StepsRunner.cs`, `Handlers/CompositeActionHandler.cs`.
//!
//! Must not depend on how a process is run, on the content of files
//! ([`Environment`](crate::expression::Environment) reads them), or on clocks.

mod background;
pub mod commands;
mod conclude;
mod containers;
mod contexts;
mod course;
mod end;
mod evaluate;
mod files;
mod kept;
mod late;
mod level;
mod limits;
pub mod matchers;
mod order;
mod over;
mod prepare;
mod programs;
mod server_url;
mod shell;

pub use course::Course;
pub use end::{End, Note};
pub use evaluate::from_json;
pub use late::{Found, Wanted};
pub use order::{Args, Given, Image, Mode, Next, Order, What};
pub use over::{Answer, Over, Post, Written};
pub use prepare::shows_values;
pub use programs::input_variable;
