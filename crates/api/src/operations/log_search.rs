//! Searches the logs of many runs.

use crate::call::Call;
use crate::dto::log_search::LogSearchView;
use crate::endpoint::endpoint;
use crate::problem::Problem;
pub use api_model::operations::log_search::SearchLogs;

endpoint!(SearchLogs => search_logs);

async fn search_logs(_: &Call<'_, SearchLogs>) -> Result<LogSearchView, Problem> {
    Err(Problem::not_found("operation", &"log-search"))
}
