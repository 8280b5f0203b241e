//! Controls the steps of a job: which step comes next, with which inputs, and what the job's result is.
//!
//! [`Course`] receives what happened and returns the next thing to do, one at a time. It is deterministic,
//! because a node that restarts repeats everything from the start. Rules: GitHub, "Workflow syntax" and
//! "Contexts"; actions/runner `src/Runner.Worker/StepsRunner.cs`, `Handlers/CompositeActionHandler.cs`.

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

pub use crate::expression::from_json;
pub use course::Course;
pub use end::{End, Note};
pub use order::{Args, Found, Given, Image, Mode, Next, Order, Wanted, What};
pub use over::{Answer, Over, Post, Written};
pub use prepare::shows_values;
pub use programs::input_variable;
