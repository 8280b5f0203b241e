//! Explains the failure of an attempt, and sums up the tests of a repository.

use std::io;

use crate::call::Call;
use crate::declaration::operation;
use crate::dto::{FailureView, LineView, RepoTestsView};
use crate::logs::outlined::LogWithOutline;
use crate::problem::Problem;
use crate::test_results;

const OUTPUT_LINES: u64 = 30;

operation! {
    /// Find out why an attempt has failed
    ///
    /// Reads its test reports, and the log of the step that failed. A test runner's verdict ranks above a compiler's error, and that above
    /// a line that only looks like one. What the step also printed when it last succeeded does not count.
    GetFailure: GET "/v1/attempts/{job}/{number}/failure" { job: String, number: u16 },
    access: Read,
    limited_tokens: true,
    public: true,
    tag: "jobs",
    answer: FailureView { 200 => "The step, its failed tests, and the lines that explain the failure." },
    errors: [NotFound, OutputUnavailable],
    handler: get_failure,
}

async fn get_failure(call: &Call<'_, GetFailure>) -> Result<FailureView, Problem> {
    let (attempt, queries) = (call.path_attempt()?, call.queries());
    let read = async { explain(&LogWithOutline::open_for_failure(call.api, &queries, attempt).await?).await };
    read.await.map_err(Problem::unreadable_output)
}

async fn explain(log: &LogWithOutline<'_>) -> io::Result<FailureView> {
    let (step, list) = (log.failed_step(), log.failed_tests().await?);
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
        has_more_tests: list.has_more,
        tests_are_earlier: list.are_earlier,
        log_line: cause.map(|cause| cause.anchor()),
        is_unsure: cause.is_some_and(|cause| cause.line.is_none()),
        output: output.into_iter().map(LineView::from).collect(),
    })
}

operation! {
    /// Get the flakiest and slowest tests of a repository, and the times of its workflows
    GetRepoTests: GET "/v1/tests/{repo}" { repo: String },
    access: Read,
    limited_tokens: true,
    public: true,
    tag: "repositories",
    answer: RepoTestsView { 200 => "What the repository's last 500 runs show." },
    errors: [NotFound],
    handler: get_repo_tests,
}

async fn get_repo_tests(call: &Call<'_, GetRepoTests>) -> Result<RepoTestsView, Problem> {
    let queries = call.queries();
    let repo = queries.resolve_repo(&call.request.path_param("repo")?)?;
    let queries = queries.with_newest_runs(call.api, Some(repo), test_results::SEARCHED_RUNS).await;
    Ok(test_results::statistics(&queries.storage(call.api), &queries, repo).await)
}
