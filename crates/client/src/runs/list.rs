//! `troupe runs`, also known as `troupe run list`.

use std::io::IsTerminal as _;

use crate::pagination::{self, Limit, ListFormat};
use crate::run_view::{branch, label, status};
use crate::{Client, Failure, checkout_repo, output, table, times};
use api_model::dto::RunView;
use api_model::operations::run_list::ListRuns;

/// Longest title to show on a terminal, in characters.
const MAX_TITLE_CHARS: usize = 40;

#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// List only runs of this repository [default on a terminal: that of the current checkout, if any].
    #[arg(long, short = 'R')]
    repo: Option<String>,
    /// List the runs of all repositories, also in a checkout.
    #[arg(long, conflicts_with = "repo")]
    all_repos: bool,
    /// List only runs with this outcome: succeeded, failed, cancelled, timed_out, skipped or lost; or open
    /// ones.
    #[arg(long)]
    outcome: Option<String>,
    /// List only runs of this branch, and of its pull requests.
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
    /// List only runs with this build number, which their jobs see as `github.run_number`.
    #[arg(long, visible_alias = "run-number", value_name = "NUMBER")]
    build: Option<u64>,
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
    let mut repo = args.repo.clone();
    // What a program gets must not depend on the folder that it runs in.
    if repo.is_none() && !args.all_repos && !json && std::io::stdout().is_terminal() {
        repo = checkout_repo::name_or_default(client, repo).await.ok();
        if let Some(repo) = &repo {
            output::notice(&format!("runs of {repo}; to see all: troupe runs --all-repos"));
        }
    }
    let page_request = |limit, cursor| ListRuns {
        limit,
        cursor,
        repo: repo.clone(),
        outcome: args.outcome.clone(),
        branch: args.branch.clone(),
        event: args.event.clone(),
        sender: args.sender.clone(),
        workflow: args.workflow.clone(),
        github_run_number: args.build,
        commit: args.commit.clone(),
        search: args.search.clone(),
        ..ListRuns::default()
    };
    let list = pagination::fetch(client, args.limit, page_request).await?;
    let show = if std::io::stdout().is_terminal() {
        let columns =
            &["run", "outcome", "title", "workflow", "build", "branch", "commit", "event", "took", "created"];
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
    let branch = table::or_dash(Some(run.pull_request.as_ref().map_or(branch(&run), |pull| &pull.branch)));
    let event =
        run.pull_request.as_ref().map_or_else(|| event_or_trial(&run), |pull| format!("PR {}", pull.number));
    let commit = table::or_dash(run.commit.get(..7));
    let build = table::or_dash(run.github_run_number.map(|number| number.to_string()).as_deref());
    vec![label(&run), status(&run).to_owned(), title, run.name, build, branch, commit, event, took, created]
}

fn event_or_trial(run: &RunView) -> String {
    if run.trial { "trial" } else { &run.event }.to_owned()
}

/// Formats a run for piped output. Scripts select these columns by position, so do not change their order.
fn row_for_pipe(run: RunView) -> Vec<String> {
    let (age, took) = (times::age(run.created_at), times::elapsed(run.created_at, run.finished_at));
    let (event, outcome) =
        (event_or_trial(&run), super::show::outcome(&run).unwrap_or_else(|| "open".to_owned()));
    let (repo, title) = (table::or_dash(run.repo.as_deref()), table::or_dash(Some(&run.title)));
    vec![run.id, repo, run.number.to_string(), run.name, event, outcome, age, took, title]
}
