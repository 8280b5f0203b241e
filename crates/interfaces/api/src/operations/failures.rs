//! Explains the failure of an attempt, and sums up the tests of a repository.

use std::io;

use crate::call::Call;
use crate::dto::{FailureView, LineView, RepoTestsView};
use crate::endpoint::endpoint;
use crate::logs::outlined::LogWithOutline;
use crate::problem::Problem;
use crate::test_results;
pub use api_model::operations::failures::{GetFailure, GetRepoTests};

const OUTPUT_LINES: u64 = 30;

endpoint!(GetFailure => get_failure);

async fn get_failure(call: &Call<'_, GetFailure>) -> Result<FailureView, Problem> {
    let (attempt, queries) = call.path_attempt().await?;
    let read = async { explain(&LogWithOutline::open_for_failure(call.api, &queries, attempt).await?).await };
    read.await.map_err(Problem::unreadable_output)
}

async fn explain(log: &LogWithOutline<'_>) -> io::Result<FailureView> {
    let step = log.failed_step();
    let list = log.failed_tests().await?;
    let cause = log.cause_among(&list).await;
    let output = match cause {
        Some(cause) => log.collect(cause.lines(OUTPUT_LINES), Vec::new()).await?,
        None => Vec::new(),
    };
    Ok(FailureView {
        step: step.map(|step| step as u16 + 1),
        step_name: step.and_then(|step| log.step_name(step)).map(str::to_owned),
        script: step.and_then(|step| log.script(step)).map(str::to_owned),
        tests: list.tests,
        kind: list.job_kind,
        has_more_tests: list.has_more,
        tests_are_earlier: list.are_earlier,
        log_line: cause.map(|cause| cause.anchor()),
        is_unsure: cause.is_some_and(|cause| cause.line.is_none()),
        output: output.into_iter().map(LineView::from).collect(),
    })
}

endpoint!(GetRepoTests => get_repo_tests);

async fn get_repo_tests(call: &Call<'_, GetRepoTests>) -> Result<RepoTestsView, Problem> {
    let queries = call.queries();
    let repo = queries.resolve_repo(&call.request.path_param("repo")?)?;
    Ok(test_results::statistics(call.api, &queries, repo).await)
}
