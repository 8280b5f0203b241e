//! `troupe tests`: prints a repository's flakiest and slowest tests, and the times of its workflows.

use common::text::{count, shorten};
use domain::RepoName;

use super::{Client, Failure, checkout_repo, output, table};
use api_model::dto::{RepoTestsView, WorkflowTimesView, format_millis};
use api_model::operations::failures::GetRepoTests;

const MAX_NAME_CHARS: usize = 100;
const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

pub async fn run(client: &Client, repo: Option<RepoName>, json: bool) -> Result<u8, Failure> {
    let repo = checkout_repo::name_or_default(client, repo).await?;
    let answer = client.call(&GetRepoTests { repo }).await?;
    if json {
        return output::print_json(&answer).map(|()| 0);
    }
    let RepoTestsView { runs, flaky, slowest, workflows, unread, .. } = answer.parse()?;
    let name = |name: &str| shorten(name, MAX_NAME_CHARS);
    let flaky =
        flaky.into_iter().map(|test| vec![name(&test.name), test.commits.to_string(), test.job, test.run]);
    let none =
        format!("no test both passed and failed on one commit in the last {}", count(runs as usize, "run"));
    print(&["flaky test", "commits", "job", "last run"], flaky.collect(), &none)?;
    output::print("")?;
    let slowest =
        slowest.into_iter().map(|test| vec![name(&test.name), format_millis(test.millis.into()), test.job]);
    print(&["slow test", "took", "job"], slowest.collect(), "no job has left a JUnit report with times")?;
    output::print("")?;
    let columns = ["workflow", "median", "change", "successful runs"];
    print(&columns, workflows.into_iter().map(times_row).collect(), "no run has succeeded yet")?;
    if unread > 0 {
        output::notice(&format!("the test results of {} are left out", count(unread as usize, "attempt")));
    }
    Ok(0)
}

fn print(columns: &[&str], rows: Vec<Vec<String>>, if_empty: &str) -> Result<(), Failure> {
    if rows.is_empty() { output::print(if_empty) } else { table::print(columns, rows.into_iter()) }
}

fn times_row(times: WorkflowTimesView) -> Vec<String> {
    let longest = times.millis.iter().copied().max().unwrap_or(0).max(1);
    let bars = times.millis.iter().map(|millis| BARS[(millis * 7 / longest) as usize]).collect();
    let change = table::or_dash(times.describe_change().as_deref());
    vec![times.path.clone(), format_millis(times.median()), change, bars]
}
