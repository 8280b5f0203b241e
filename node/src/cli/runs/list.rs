//! `troupe runs`, also known as `troupe run list`.

use std::io::IsTerminal as _;

use crate::cli::pagination::{self, Limit, ListFormat};
use crate::cli::run_view::{branch, label, status};
use crate::cli::{Client, Failure, table, times};
use api::dto::RunView;
use api::operations::run_list::ListRuns;

/// Longest title to show on a terminal, in characters.
const MAX_TITLE_CHARS: usize = 40;

#[derive(Debug, clap::Args)]
pub struct ListArgs {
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

pub async fn list(client: &Client, args: &ListArgs, json: bool) -> Result<u8, Failure> {
    let page_request = |limit, cursor| ListRuns {
        limit,
        cursor,
        repo: args.repo.clone(),
        outcome: args.outcome.clone(),
        branch: args.branch.clone(),
        event: args.event.clone(),
        sender: args.sender.clone(),
        workflow: args.workflow.clone(),
        commit: args.commit.clone(),
        search: args.search.clone(),
        ..ListRuns::default()
    };
    let list = pagination::fetch(client, args.limit, page_request).await?;
    let show = if std::io::stdout().is_terminal() {
        let columns = &["run", "outcome", "title", "workflow", "branch", "event", "took", "created"];
        ListFormat { noun: "runs", columns, row: &row_for_terminal }
    } else {
        let columns = &["id", "repo", "number", "workflow", "event", "outcome", "age", "took", "title"];
        ListFormat { noun: "runs", columns, row: &row_for_pipe }
    };
    show.print(&list, json)?;
    Ok(0)
}

fn row_for_terminal(run: RunView) -> Vec<String> {
    let title = match run.title.char_indices().nth(MAX_TITLE_CHARS) {
        Some((end, _)) => format!("{}…", &run.title[..end]),
        None => table::or_dash(Some(&run.title)),
    };
    let (took, created) = (times::elapsed(run.created_at, run.finished_at), times::relative(run.created_at));
    let branch = table::or_dash(Some(branch(&run)));
    vec![label(&run), status(&run).to_owned(), title, run.name, branch, run.event, took, created]
}

/// Formats a run for piped output. Scripts select these columns by position, so do not change their order.
fn row_for_pipe(run: RunView) -> Vec<String> {
    let (age, took) = (times::age(run.created_at), times::elapsed(run.created_at, run.finished_at));
    let outcome = run.outcome.unwrap_or_else(|| "open".to_owned());
    let (repo, title) = (table::or_dash(run.repo.as_deref()), table::or_dash(Some(&run.title)));
    vec![run.id, repo, run.number.to_string(), run.name, run.event, outcome, age, took, title]
}
