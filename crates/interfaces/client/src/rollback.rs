//! `troupe environment rollback`: repeats an earlier deployment.

use api_model::dto::{CreatedRun, DeploymentView};
use api_model::operations::deployments::{ListDeployments, PreviewDeployment, RollBack};
use api_model::{Code, Problem};
use domain::RepoName;

use super::api_client::ApiRequest;
use super::{Client, Failure, checkout_repo, confirm_removal, jobs, output, runs, table};

#[derive(Debug, clap::Args)]
#[command(allow_missing_positional = true)]
pub struct Args {
    #[arg(help = checkout_repo::REPO_HELP)]
    repo: Option<RepoName>,
    /// Name of the environment.
    name: String,
    /// Number, id or commit of the run to go back to; by default, the one that was deployed before.
    #[arg(long, value_name = "RUN")]
    to: Option<String>,
    /// Why you roll back; everybody who sees the run can read it.
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// Only show what would change.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation; only a terminal is asked.
    #[arg(long, short)]
    yes: bool,
}

pub(super) async fn run(client: &Client, args: Args, json: bool) -> Result<u8, Failure> {
    let repo = checkout_repo::name_or_default(client, args.repo.as_ref()).await?;
    let job = find_target(client, &repo, &args).await?.job;

    let answer = client.call(&PreviewDeployment { job: job.clone(), rollback: Some(true) }).await?;
    let preview = answer.parse()?;
    let fields = jobs::preview_fields(&preview);
    if args.dry_run {
        if json {
            output::print_json(&answer).map(drop)?
        } else {
            table::print_fields(&fields)?
        }
        return Ok(u8::from(!preview.warnings.is_empty()));
    }

    // Standard output has only the new run, as for a rerun.
    for (name, value) in fields {
        output::notice(&table::one_line(&format!("{name}: {value}")));
    }
    if !args.yes && !confirm_removal::confirm_change("roll back")? {
        return Ok(1);
    }

    let request = ApiRequest::new(&RollBack { job, reason: args.reason });
    let request = request.idempotency_key(format!("{:032x}", rand::random::<u128>()));
    let answer = client.read::<CreatedRun>(client.send(&request).await?).await?;
    runs::print_new_run(&answer, json).map(|()| 0)
}

async fn find_target(client: &Client, repo: &str, args: &Args) -> Result<DeploymentView, Failure> {
    let is_wanted =
        |one: &DeploymentView| match args.to.as_deref().map(|to| to.rsplit('#').next().unwrap_or(to)) {
            None => one.is_previous,
            Some(to) => {
                let is_named =
                    to.len() >= 7 && (one.deployed_commit().starts_with(to) || one.job.starts_with(to));
                one.status == "succeeded" && (one.run_number.to_string() == to || is_named)
            }
        };

    let mut cursor = None;
    loop {
        let request = ListDeployments {
            repo: repo.to_owned(),
            limit: None,
            cursor,
            environment: Some(args.name.clone()),
        };
        let page = client.get(&request).await?;
        if page.items.is_empty() && request.cursor.is_none() {
            let detail = format!(
                "no job of {repo} has deployed to {}; see `troupe environment list {repo}`",
                args.name
            );
            return Err(Problem::new(Code::NotFound, detail).into());
        }
        if let Some(found) = page.items.into_iter().find(is_wanted) {
            return Ok(found);
        }
        cursor = page.next;
        if cursor.is_none() {
            break;
        }
    }

    let wanted =
        args.to.as_ref().map_or_else(|| "earlier deployment".to_owned(), |to| format!("deployment of {to}"));
    let name = &args.name;
    let detail = format!(
        "found no {wanted} to {name} that has succeeded; see `troupe environment show {repo} {name}`"
    );
    Err(Problem::new(Code::NotFound, detail).into())
}
