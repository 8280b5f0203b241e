//! Tests the daily use of a cluster from a shell, and the files that monitor it.

mod monitoring;
mod notices;
mod process;
mod queue;
mod runs;
mod shell;
mod terminal;
