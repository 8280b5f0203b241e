//! Declares the search in the logs of many runs.

use crate::declaration::operation;
use crate::dto::log_search::LogSearchView;

operation! {
    /// Search the logs of many runs
    SearchLogs: POST "/v1/log-search",
    access: Read,
    limited_tokens: true,
    tag: "runs",
    answer: LogSearchView { 200 => "The matches." },
    errors: [Unavailable],
}
