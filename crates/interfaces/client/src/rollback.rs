//! `troupe environment rollback`: repeats an earlier deployment.

use api_model::dto::{CreatedRun, DeploymentView};
use api_model::operations::deployments::{ListDeployments, PreviewDeployment, RollBack};
use api_model::{Code, Problem};
use domain::RepoName;

use super::api_client::ApiRequest;
use super::{Client, Failure, checkout_repo, confirm_removal, jobs, output, runs, table};

const MAX_REASONS: usize = 5;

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
    let target = find_target(client, &repo, &args).await?;
    let job = target.job.clone();

    let answer = client.call(&PreviewDeployment { job: job.clone(), rollback: Some(true) }).await;
    let answer = answer.map_err(|failure| explain_refusal(failure, &repo, &target))?;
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

/// Adds which deployment was refused, and the way out.
fn explain_refusal(failure: Failure, repo: &str, target: &DeploymentView) -> Failure {
    match failure {
        Failure::Problem(problem) if problem.code == Code::Conflict => {
            let detail = format!(
                "cannot go back to {:.7} ({}): {}; choose another run of `troupe environment show {repo} {}` with `--to N`",
                target.deployed_commit(),
                target.record.describe_build(),
                problem.detail,
                target.environment
            );
            Problem { detail, ..problem }.into()
        }
        other => other,
    }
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

    let mut successes = Vec::new();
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
                "found no job of {repo} that has deployed to {}; see `troupe environment list {repo}`",
                args.name
            );
            return Err(Problem::new(Code::NotFound, detail).into());
        }
        if let Some(found) = page.items.iter().find(|one| is_wanted(one)) {
            return Ok(found.clone());
        }
        successes.extend(page.items.into_iter().filter(|one| one.status == "succeeded"));
        cursor = page.next;
        if cursor.is_none() {
            break;
        }
    }

    let name = &args.name;
    let history = format!("`troupe environment show {repo} {name}`");
    let reasons = reasons_to_pass_over(&successes).join(", ");
    let detail = match &args.to {
        Some(to) => format!("found no deployment of {to} to {name} that has succeeded; see {history}"),
        None if reasons.is_empty() => {
            format!("found no earlier deployment to {name} that has succeeded; see {history}")
        }
        None => format!(
            "found no deployment to go back to in {name}: {reasons}; choose a run of {history} with `--to N`"
        ),
    };
    Err(Problem::new(Code::NotFound, detail).into())
}

/// Says of the last runs that have deployed why a rollback does not go to them.
fn reasons_to_pass_over(successes: &[DeploymentView]) -> Vec<String> {
    let current = successes.iter().find(|one| one.is_current);
    let mut earlier = Vec::from_iter(successes.iter().filter(|one| !one.is_current));
    earlier.dedup_by_key(|one| one.run_number);

    let reason = |one: &&DeploymentView| {
        let why = if one.fate.is_some() {
            "was rolled back"
        } else if one.is_partial {
            "has not succeeded in all its jobs"
        } else if one.has_failed_check {
            "has failed a later check"
        } else if current.is_some_and(|current| current.deployed_commit() == one.deployed_commit()) {
            "has what is deployed now"
        } else {
            "is of another workflow, or is not the target of the last rollback"
        };
        format!("run {} {why}", one.run_number)
    };
    earlier.iter().take(MAX_REASONS).map(reason).collect()
}
