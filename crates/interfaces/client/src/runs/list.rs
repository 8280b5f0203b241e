//! `troupe runs`, also known as `troupe run list`.

use std::io::IsTerminal as _;

use super::latest_attempts;
use crate::api_client::Reply;
use crate::gh::{self, fields};
use crate::pagination::{self, Limit, ListFormat};
use crate::run_view::{branch, label, status, title};
use crate::{Client, Failure, checkout_repo, hints, output, table, times, workflows};
use api_model::dto::RunView;
use api_model::operations::repos::GetRepo;
use api_model::operations::run_list::ListRuns;
use api_model::page::Page;

/// Longest title to show on a terminal, in characters.
const MAX_TITLE_CHARS: usize = 40;

#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// List only runs of this repository [default on a terminal, and with --status or --fields: that of the current checkout].
    #[arg(long, short = 'R')]
    repo: Option<String>,
    /// List the runs of all repositories, also in a checkout.
    #[arg(long, conflicts_with = "repo")]
    all_repos: bool,
    /// List only runs with this outcome: succeeded, failed, cancelled, timed_out, skipped or lost; or open
    /// ones.
    #[arg(long)]
    outcome: Option<String>,
    /// List only runs whose latest attempt has this status or conclusion of gh.
    #[arg(long, short, conflicts_with = "outcome", value_parser = gh::runs::STATUSES)]
    status: Option<String>,
    /// List only runs of these days in UTC, such as 2027-01-31, '>=2027-01-01' or 2027-01-01..2027-01-31.
    #[arg(long, value_name = "DATE")]
    created: Option<String>,
    /// List only runs of the pull request with this number.
    #[arg(long, visible_alias = "pr", value_name = "NUMBER")]
    pull_request: Option<u64>,
    /// List only runs of this branch, and of its pull requests.
    #[arg(long, short)]
    branch: Option<String>,
    /// List only runs of this event, such as push, pull_request or schedule.
    #[arg(long, short)]
    event: Option<String>,
    /// List only runs that this person caused.
    #[arg(long, short = 'u', visible_alias = "user", value_name = "NAME")]
    sender: Option<String>,
    /// List only runs of the workflow with this name, file or id.
    #[arg(long, short)]
    workflow: Option<String>,
    /// List only runs with this build number, which their jobs see as `github.run_number`.
    #[arg(long, visible_alias = "run-number", value_name = "NUMBER")]
    build: Option<u64>,
    /// List only runs of the commit that begins with this.
    #[arg(long, short, value_name = "SHA")]
    commit: Option<String>,
    /// List only runs that this search finds, as in the pages' search box: by title, pull request, number, commit, person,
    /// job, test, error text or date.
    #[arg(long, value_name = "TEXT")]
    pub(crate) search: Option<String>,
    #[command(flatten)]
    limit: Limit,
    #[arg(long, help = fields::HELP, value_delimiter = ',', value_parser = gh::runs::FIELDS)]
    fields: Vec<String>,
    // gh needs this to find the runs of a disabled workflow, which are always listed here.
    #[arg(long = "all", short = 'a', hide = true)]
    _all: bool,
}

impl ListArgs {
    /// Returns whether the options ask for gh's list, which is of one repository and folds reruns.
    fn wants_latest_attempts(&self) -> bool {
        self.status.is_some() || !self.fields.is_empty()
    }

    /// An unknown workflow is no error, because only those of the default branch are known.
    fn suggest_workflows(&self, is_list_empty: bool) {
        if is_list_empty && self.workflow.is_some() {
            output::notice("to check the workflow's name: troupe workflow list");
        }
    }

    async fn choose_repo(&self, client: &Client, json: bool) -> Result<Option<String>, Failure> {
        // The API lists no runs for an unknown repository, where gh fails.
        if let Some(repo) =
            self.repo.clone().filter(|repo| self.wants_latest_attempts() || hints::begins_with_host(repo))
            && let Err(failure) = client.call(&GetRepo { repo }).await
            && failure.is_not_found()
        {
            if self.wants_latest_attempts() {
                return Err(failure);
            }
            output::notice(hints::OMIT_HOST);
        }
        if self.repo.is_some() || self.all_repos {
            return Ok(self.repo.clone());
        }
        let of_checkout = checkout_repo::name_or_default(client, None::<&str>);
        if self.wants_latest_attempts() {
            return of_checkout.await.map(Some);
        }
        // Otherwise, what a program gets must not depend on the folder that it runs in.
        if json || !std::io::stdout().is_terminal() {
            return Ok(None);
        }
        Ok(of_checkout
            .await
            .ok()
            .inspect(|repo| output::notice(&format!("runs of {repo}; to see all: troupe runs --all-repos"))))
    }

    async fn to_request(&self, client: &Client, json: bool) -> Result<ListRuns, Failure> {
        let repo = self.choose_repo(client, json).await?;
        let mut workflow = self.workflow.clone();
        if let Some(id) = workflow.as_ref().and_then(|word| word.parse().ok())
            && let Ok(repo) = checkout_repo::name_or_default(client, repo.as_ref()).await
        {
            // A number that is no id may be the name of workflows, also in other repositories.
            workflow = workflows::path_with_id(client, repo, id).await?.or(workflow);
        }
        Ok(ListRuns {
            repo,
            workflow,
            outcome: self.outcome.clone(),
            branch: self.branch.clone(),
            event: self.event.clone(),
            sender: self.sender.clone(),
            github_run_number: self.build,
            commit: self.commit.clone(),
            created: self.created.clone(),
            pull_request: self.pull_request,
            search: self.search.clone(),
            ..ListRuns::default()
        })
    }
}

pub async fn list(client: &Client, args: &ListArgs, json: bool) -> Result<u8, Failure> {
    let request = args.to_request(client, json).await?;
    let list = if args.wants_latest_attempts() {
        // One more run shows whether the list is cut.
        let mut items =
            latest_attempts::fetch(client, request, args.status.as_deref(), args.limit.count() + 1).await?;
        args.limit.apply(&mut items);
        args.suggest_workflows(items.is_empty());
        if !args.fields.is_empty() {
            let described = items.iter().map(|run| gh::runs::describe_run(run, client.addr()));
            return fields::print_all(described, &args.fields).map(|()| 0);
        }
        Reply::new(serde_json::json!(Page::complete(items)), client.addr())
    } else {
        pagination::fetch(client, args.limit, |limit, cursor| ListRuns { limit, cursor, ..request.clone() })
            .await?
    };
    let show = if std::io::stdout().is_terminal() {
        let columns =
            &["run", "outcome", "title", "workflow", "build", "branch", "commit", "event", "took", "created"];
        ListFormat { noun: "runs", columns, row: &row_for_terminal }
    } else {
        let columns = &["id", "repo", "number", "workflow", "event", "outcome", "age", "took", "title"];
        ListFormat { noun: "runs", columns, row: &row_for_pipe }
    };
    show.print(&list, json)?;
    args.suggest_workflows(!args.wants_latest_attempts() && list.raw_page()?.items.is_empty());
    if !json && !std::io::stdout().is_terminal() {
        // Scripts wait while the table says `open`, so it cannot say this itself.
        let runs = list.parse()?.items;
        note_open_runs("already failing", runs.iter().filter(|run| run.failing));
        note_open_runs(
            "waiting for approval",
            runs.iter().filter(|run| run.needs_approval || run.needs_review),
        );
    }
    Ok(0)
}

fn note_open_runs<'a>(state: &str, runs: impl Iterator<Item = &'a RunView>) {
    let names = Vec::from_iter(runs.map(label));
    if !names.is_empty() {
        output::notice(&format!("open, but {state}: {}", names.join(", ")));
    }
}

fn row_for_terminal(run: RunView) -> Vec<String> {
    let whole_title = title(&run);
    let title = match whole_title.char_indices().nth(MAX_TITLE_CHARS) {
        Some((end, _)) => format!("{}…", &whole_title[..end]),
        None => table::or_dash(Some(whole_title)),
    };
    let took = times::elapsed(run.created_at, run.finished_at);
    let created = times::relative(run.created_at);
    let branch = table::or_dash(Some(run.pull_request.as_ref().map_or(branch(&run), |pull| &pull.branch)));
    let event =
        run.pull_request.as_ref().map_or_else(|| event_or_trial(&run), |pull| format!("PR {}", pull.number));
    let commit = table::or_dash(run.commit.get(..7));
    let build = table::or_dash(run.github_run_number.map(|number| number.to_string()).as_deref());
    vec![label(&run), status(&run).to_owned(), title, run.name, build, branch, commit, event, took, created]
}

fn event_or_trial(run: &RunView) -> String {
    match run {
        RunView { trial: true, .. } => "trial",
        RunView { rollback: Some(_), .. } => "rollback",
        _ => &run.event,
    }
    .to_owned()
}

/// Formats a run for piped output. Scripts select these columns by position, so do not change their order.
fn row_for_pipe(run: RunView) -> Vec<String> {
    let age = times::age(run.created_at);
    let took = times::elapsed(run.created_at, run.finished_at);
    let event = event_or_trial(&run);
    let outcome = super::show::outcome(&run).unwrap_or_else(|| "open".to_owned());
    let repo = table::or_dash(run.repo.as_deref());
    let title = table::or_dash(Some(&run.title));
    vec![run.id, repo, run.number.to_string(), run.name, event, outcome, age, took, title]
}
