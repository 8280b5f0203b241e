//! Declares the search in the logs of many runs.

use crate::declaration::operation;
use crate::dto::log_search::{LogSearch, LogSearchView};

operation! {
    /// Search the logs of many runs
    ///
    /// Reads all attempts of the runs that the caller may see, newest run first, for about two seconds. Send the request
    /// again with `next` as its `cursor` until that is null. It changes nothing, and is a POST only to keep the text out of URLs.
    SearchLogs: POST "/v1/log-search",
    access: Read,
    limited_tokens: true,
    tag: "runs",
    body: LogSearch,
    answer: LogSearchView { 200 => "What this request has read and found." },
    errors: [NotFound],
}
