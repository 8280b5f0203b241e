//! `troupe runs`, also known as `troupe run list`.

use std::io::IsTerminal as _;

use super::super::pages::{self, Limit, Show};
use super::super::{Client, Failure, table};
use super::{branch, label, standing};
use crate::api::dto::RunView;

/// Longest title to show on a terminal, in characters.
const MAX_TITLE: usize = 40;

#[derive(Debug, clap::Args)]
pub struct List {
    /// List only runs of this repository.
    #[arg(long)]
    repo: Option<String>,
    /// List only runs with this outcome: succeeded, failed, cancelled, timed_out, skipped or lost; or open
    /// ones.
    #[arg(long)]
    outcome: Option<String>,
    /// List only runs of this branch.
    #[arg(long, short)]
    branch: Option<String>,
    /// List only runs of this event, such as push, pull_request or schedule.
    #[arg(long, short)]
    event: Option<String>,
    /// List only runs that this person caused.
    #[arg(long, visible_alias = "user", value_name = "NAME")]
    sender: Option<String>,
    /// List only runs of the workflow with this name or file.
    #[arg(long, short)]
    workflow: Option<String>,
    /// List only runs of the commit that begins with this.
    #[arg(long, short, value_name = "SHA")]
    commit: Option<String>,
    /// List only runs with these words in their title, workflow, commit or branch, in any case.
    #[arg(long, value_name = "TEXT")]
    search: Option<String>,
    #[command(flatten)]
    limit: Limit,
}

pub async fn list(client: &Client, what: &List, json: bool) -> Result<u8, Failure> {
    let filters = [
        ("repo", what.repo.as_deref()),
        ("outcome", what.outcome.as_deref()),
        ("branch", what.branch.as_deref()),
        ("event", what.event.as_deref()),
        ("sender", what.sender.as_deref()),
        ("workflow", what.workflow.as_deref()),
        ("commit", what.commit.as_deref()),
        ("search", what.search.as_deref()),
    ];
    let list = pages::fetch(client, "/v1/runs", &filters, what.limit).await?;
    let show = if std::io::stdout().is_terminal() {
        let columns = &["run", "outcome", "title", "workflow", "branch", "event", "took", "created"];
        Show { noun: "runs", columns, row: &row_for_terminal }
    } else {
        let columns = &["id", "repo", "number", "workflow", "event", "outcome", "age", "took", "title"];
        Show { noun: "runs", columns, row: &row_for_pipe }
    };
    show.list(client, list, json)?;
    Ok(0)
}

fn row_for_terminal(run: RunView) -> Vec<String> {
    let title = match run.title.char_indices().nth(MAX_TITLE) {
        Some((end, _)) => format!("{}…", &run.title[..end]),
        None => table::or_dash(Some(&run.title)),
    };
    let (took, created) = (table::took(run.created_at, run.finished_at), table::when(run.created_at));
    let branch = table::or_dash(Some(branch(&run)));
    vec![label(&run), standing(&run).to_owned(), title, run.name, branch, run.event, took, created]
}

/// Scripts cut these columns by position, so they must stay as they are.
fn row_for_pipe(run: RunView) -> Vec<String> {
    let (age, took) = (table::age(run.created_at), table::took(run.created_at, run.finished_at));
    let outcome = run.outcome.unwrap_or_else(|| "open".to_owned());
    let (repo, title) = (table::or_dash(run.repo.as_deref()), table::or_dash(Some(&run.title)));
    vec![run.id, repo, run.number.to_string(), run.name, run.event, outcome, age, took, title]
}
