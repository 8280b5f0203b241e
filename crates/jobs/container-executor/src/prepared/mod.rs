//! What a node prepares for the jobs that it expects, judging by those that it ran lately (docs/adr/0041). All of it
//! only saves time: it is forgotten at a restart, and a job that finds nothing does the work itself.

mod expected;
pub(crate) mod recurring_job;
pub(crate) mod template;
pub(crate) mod warm;
mod warm_directory;
