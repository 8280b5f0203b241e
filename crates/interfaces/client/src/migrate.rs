//! `troupe migrate`: plans and makes the move of repositories from their forge's own Actions.

use api_model::dto::{self, ComparedWorkflowView, MigrationState, MigrationView, MissingSecretView};
use api_model::operations::forge_repos::ListForgeRepos;
use api_model::operations::migrations::{GetMigration, PutMigration};
use api_model::page::Page;

use super::forge_repos::ConnectionArg;
use super::{Client, Failure, output, table};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// A repository such as acme/web, or all of an organisation or group: acme, or 'acme/tools/*'.
    target: String,
    /// Enable it in shadow: runs send no statuses, skip deployments, and get no secrets and a token that only reads.
    #[arg(long, conflicts_with = "apply")]
    shadow: bool,
    /// Give the runs in shadow the secrets that are stored here.
    #[arg(long, requires = "shadow")]
    with_secrets: bool,
    /// Enable it for real, and copy its variables, environments and run numbers. Without this or --shadow, nothing
    /// changes.
    #[arg(long)]
    apply: bool,
    #[command(flatten)]
    connection: ConnectionArg,
}

/// Tries every repository, also after a failure. Returns the exit code of the first failure.
pub async fn run(client: &Client, args: Args, json: bool) -> Result<u8, Failure> {
    let connection = args.connection.resolve(client).await?;
    let body = (args.shadow || args.apply)
        .then_some(dto::PutMigration { shadow: args.shadow, secrets: args.with_secrets });
    let mut answers = Vec::new();
    let mut exit_code = None;
    for repo in find_repos(client, &connection, &args.target).await? {
        let connection = connection.clone();
        let name = repo.clone();
        let answer = match &body {
            Some(body) => client.call_with(&PutMigration { connection, repo }, body).await,
            None => client.call(&GetMigration { connection, repo }).await,
        };
        match answer {
            Ok(answer) => {
                let view = answer.parse()?;
                if args.apply && view.state != MigrationState::Enabled
                    || args.shadow && view.state != MigrationState::Shadow
                {
                    exit_code.get_or_insert(1);
                }
                if !json {
                    print(&view, body.is_some())?;
                }
                answers.push(answer);
            }
            Err(failure) => {
                output::notice(&format!("cannot migrate {name}: {failure}"));
                exit_code.get_or_insert(failure.exit_code());
            }
        }
    }
    if json {
        output::print_json(&Page { items: answers, next: None })?;
    } else if body.is_none() && !answers.is_empty() {
        output::notice(
            "changed nothing; --shadow runs it beside the forge's own Actions, and --apply moves it",
        );
    }
    Ok(exit_code.unwrap_or(0))
}

async fn find_repos(client: &Client, connection: &str, target: &str) -> Result<Vec<String>, Failure> {
    let Some(owner) = dto::migration_owner(target) else { return Ok(vec![target.to_owned()]) };
    let all = client.get(&ListForgeRepos { connection: connection.to_owned() }).await?.items;
    let names = Vec::from_iter(all.into_iter().filter(|repo| repo.belongs_to(owner)).map(|repo| repo.name));
    if names.is_empty() {
        let why = format!(
            "you can enable no repository of {owner}; `troupe repo available` lists those that you can"
        );
        return Err(api_model::Problem::new(api_model::Code::NotFound, why).into());
    }
    Ok(names)
}

fn print(view: &MigrationView, is_done: bool) -> Result<(), Failure> {
    let mut lines = vec![format!("{}: {}", view.repo, view.state.describe())];
    lines.extend(view.workflows.is_empty().then(|| "  its default branch has no workflows".to_owned()));
    for workflow in &view.workflows {
        lines.push(format!("  {}: {}", workflow.path, workflow.readiness.describe()));
        lines.extend(workflow.notes.iter().map(|note| format!("    - {note}")));
    }
    let secrets = view.secrets.iter().map(|secret| secret_command(&view.repo, secret)).collect();
    let copies = if is_done { "copied" } else { "to copy" };
    for (title, items) in
        [(copies, &view.copies), ("secrets to enter", &secrets), ("warnings", &view.warnings)]
    {
        lines.extend((!items.is_empty()).then(|| format!("  {title}:")));
        lines.extend(items.iter().map(|item| format!("    {item}")));
    }
    lines.iter().try_for_each(|line| output::print(&table::sanitize(&line.replace('\n', " "))))?;
    if view.state == MigrationState::Shadow && view.comparison.is_empty() && !is_done {
        output::print("  no commit has a finished run both here and in the forge yet")?;
    }
    print_comparison(&view.comparison)
}

fn secret_command(repo: &str, secret: &MissingSecretView) -> String {
    let quoted = |name: &String| format!(" --environment {}", common::shell::quote(name));
    let environment = secret.environment.as_ref().map(quoted).unwrap_or_default();
    let owner = repo.split('/').next().unwrap_or_default();
    let hint = if secret.shared {
        format!("    # the organisation's; give '{owner}/*' to set it for all")
    } else {
        String::new()
    };
    format!("troupe secret set {repo} {}{environment}{hint}", secret.name)
}

fn print_comparison(all: &[ComparedWorkflowView]) -> Result<(), Failure> {
    if all.is_empty() {
        return Ok(());
    }
    let row = |one: &ComparedWorkflowView| [one.path.clone()].into_iter().chain(one.cells()).collect();
    table::print(
        &["workflow", "runs", "same verdict", "time here", "time in the forge", "not compared"],
        all.iter().map(row),
    )?;
    for one in all.iter().flat_map(|workflow| &workflow.differences) {
        let line = format!(
            "run {}: {} here, but {} in {}",
            one.run, one.conclusion, one.forge_conclusion, one.forge_url
        );
        output::print(&table::one_line(&line))?;
    }
    Ok(())
}
