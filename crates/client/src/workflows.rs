//! `troupe workflow`: commands for workflow files. `lint`, `plan` and a local `run` need no cluster.

use std::path::PathBuf;

use clap::Subcommand;
use domain::RepoName;

use super::lint::{self, Format};
use super::{Client, Failure, Host, checkout_repo, dispatches, output, plan, table, times};
use api_model::dto::{InputView, RepoSwitch, ScheduleView, WorkflowView};
use api_model::operations::repos::{ListWorkflows, SwitchRepo};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the workflows of a repository's default branch, with their events, schedules and inputs.
    List {
        #[arg(help = checkout_repo::REPO_HELP)]
        repo: Option<RepoName>,
    },
    /// Show a workflow of the default branch, with its events, schedules and inputs.
    Show(WorkflowArgs),
    /// Switch a workflow off, for all branches; it starts no runs until you enable it.
    Disable(WorkflowArgs),
    /// Switch a workflow on again.
    Enable(WorkflowArgs),
    /// Check workflow files, print every problem with its position, and list what they need of a cluster; the
    /// exit code is 2 if a node would refuse a file.
    Lint {
        /// Workflow files to check; `-` is the standard input.
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
        /// Output format; `--json` is the same as `--format json`.
        #[arg(long, value_enum, default_value_t = Format::Text)]
        format: Format,
        /// Print only what the files need of a cluster; `--json` then gives every place.
        #[arg(long, conflicts_with = "format")]
        needs: bool,
    },
    /// Show which jobs an event would run, what would be skipped and why; the exit code is 2 if the file is
    /// wrong.
    Plan {
        /// Workflow file to plan.
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// File with the event: a forge's payload of a push or pull request, or a JSON object with `event`,
        /// `ref`, `sha`, `before`, `actor`, `base_ref`, `changed` (paths) and `payload` [default: a push to
        /// main].
        #[arg(long, value_name = "EVENT.json")]
        event: Option<PathBuf>,
        /// Variable that the workflow reads as vars.NAME; can be repeated.
        #[arg(long, value_name = "NAME=VALUE", value_parser = dispatches::parse_assignment)]
        var: Vec<(String, String)>,
    },
    /// Run a workflow with the working tree as it is, on this machine's Docker or on the cluster; the
    /// exit code is 1 if the run did not succeed, 2 if the file is wrong.
    Run(Box<super::workflow_run::Args>),
}

#[derive(Debug, clap::Args)]
#[command(allow_missing_positional = true)]
pub struct WorkflowArgs {
    #[arg(help = checkout_repo::REPO_HELP)]
    repo: Option<RepoName>,
    /// Path or file name of the workflow, such as deploy.yml.
    workflow: String,
}

pub async fn run<H: Host>(
    client: impl FnOnce() -> Result<Client, Failure>,
    command: Command,
    json: bool,
) -> Result<u8, Failure> {
    match command {
        Command::List { repo } => list(&client()?, repo, json).await.map(|()| 0),
        Command::Show(args) => show(&client()?, args, json).await.map(|()| 0),
        Command::Disable(args) => switch(&client()?, args, false, json).await.map(|()| 0),
        Command::Enable(args) => switch(&client()?, args, true, json).await.map(|()| 0),
        Command::Lint { files, needs: true, .. } => lint::list_needs(&files, json),
        Command::Lint { files, format, .. } => lint::run(&files, if json { Format::Json } else { format }),
        Command::Plan { file, event, var } => plan::run(&file, event.as_deref(), var, json),
        Command::Run(args) => Box::pin(super::workflow_run::run::<H>(client, *args, json)).await,
    }
}

async fn switch(client: &Client, args: WorkflowArgs, enabled: bool, json: bool) -> Result<(), Failure> {
    let state = if enabled { "enabled" } else { "disabled" };
    let repo = checkout_repo::name_or_default(client, args.repo).await?;
    let done = format!("workflow {} of {repo} is {state}", args.workflow);
    let body = RepoSwitch { enabled, workflow: Some(args.workflow) };
    let answer = client.call_with(&SwitchRepo { repo: repo.clone() }, &body).await?;
    output::print_result(&answer, &done, json)?;
    if !enabled {
        let all = client.get(&ListWorkflows { repo }).await?.items;
        let disabled = answer.parse()?.workflow.unwrap_or_default();
        output::warn(WorkflowView::shared_status_warnings(&all, &disabled));
    }
    Ok(())
}

async fn list(client: &Client, repo: Option<RepoName>, json: bool) -> Result<(), Failure> {
    let repo = checkout_repo::name_or_default(client, repo).await?;
    let answer = client.call(&ListWorkflows { repo }).await?;
    if json {
        return output::print_json(&answer);
    }
    let items = answer.parse()?.items;
    if items.is_empty() {
        output::notice("no workflows; they are read at each push to the default branch");
        return Ok(());
    }
    print_workflows(&items)
}

async fn show(
    client: &Client,
    WorkflowArgs { repo, workflow: wanted }: WorkflowArgs,
    json: bool,
) -> Result<(), Failure> {
    let repo = checkout_repo::name_or_default(client, repo).await?;
    let all = client.get(&ListWorkflows { repo }).await?.items;
    let found = all.into_iter().find(|one| workflow::matches_workflow_path(&one.path, &wanted));
    let found = found.ok_or_else(|| api_model::Problem::not_found("workflow", &wanted))?;
    if json { output::print_json(&found) } else { print_workflows(&[found]) }
}

fn print_workflows(items: &[WorkflowView]) -> Result<(), Failure> {
    table::print(&["path", "name", "events", "schedules"], items.iter().map(workflow_row))?;
    for workflow in items.iter().filter(|workflow| !workflow.inputs.is_empty()) {
        output::print("")?;
        output::print(&format!("inputs of {}, for `troupe dispatch --input NAME=VALUE`:", workflow.path))?;
        table::print(
            &["name", "type", "required", "default", "description"],
            workflow.inputs.iter().map(input_row),
        )?;
    }
    for workflow in items.iter().filter(|workflow| workflow.disabled) {
        output::notice(&table::sanitize(&format!("{} is disabled, and starts no runs", workflow.path)));
    }
    for workflow in items.iter().filter(|workflow| workflow.inputs_omitted) {
        output::notice(&table::sanitize(&format!(
            "the inputs of {} are too large to list; see the file",
            workflow.path
        )));
    }
    Ok(())
}

fn workflow_row(workflow: &WorkflowView) -> Vec<String> {
    let schedule =
        |one: &ScheduleView| format!("{} {} (next: {})", one.cron, one.zone, times::relative(one.next_at));
    let schedules = workflow.schedules.iter().map(schedule).collect::<Vec<_>>().join("; ");
    [&workflow.path, &workflow.name, &workflow.events.join(","), &schedules]
        .map(|cell| table::or_dash(Some(cell)))
        .into()
}

fn input_row(input: &InputView) -> Vec<String> {
    vec![
        input.name.clone(),
        if input.options.is_empty() { input.kind.clone() } else { input.options.join("|") },
        if input.required { "yes" } else { "no" }.to_owned(),
        table::or_dash(input.default.as_deref()),
        table::or_dash(Some(&input.description.split_whitespace().collect::<Vec<_>>().join(" "))),
    ]
}
