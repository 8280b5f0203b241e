//! The crate's tests, in one binary: each further binary would compile and link the same code again.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod api_client;
mod api_parameters;
mod artifact_download;
mod audit;
mod checkout;
mod differences;
mod env_file;
mod event_file;
mod event_stream;
mod gh_runs;
mod help;
mod hidden_input;
mod hints;
mod host_file;
mod job_output;
mod jq;
mod labels;
mod lint;
mod live_view;
mod local_secrets;
mod log_screen;
mod log_selection;
mod paths;
mod policy_file;
mod pull_requests;
mod reference;
mod resolve;
mod run_head;
mod run_verdict;
mod samples;
mod shell_input;
#[cfg(unix)]
mod signals;
mod single_job;
mod sse;
mod table;
mod times;
mod top;
mod working_tree;
