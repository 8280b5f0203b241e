//! `troupe pr checks`: shows the jobs behind the verdict of a pull request's or a branch's newest commit.

use std::path::Path;
use std::time::Duration;

use domain::RepoName;
use serde_json::{Value, json};

use super::gh::{self, fields};
use super::git::Git;
use super::{Client, Failure, browse, checkout_repo, output, resolve, run_view, table};
use api_model::dto::{JobView, RunView, VerdictGapView, VerdictView, WorkflowResultView};
use api_model::operations::run_list::ListRuns;
use api_model::operations::verdicts::GetVerdict;
use api_model::{Code, Problem, page};

/// As in gh.
const EXIT_PENDING: u8 = 8;
const FIELDS: [&str; 9] =
    ["bucket", "completedAt", "description", "event", "link", "name", "startedAt", "state", "workflow"];

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Show the checks of a pull request or a branch; the exit code is 1 if one has failed, and 8 while they are
    /// pending. With --fields, it is 0.
    Checks(ChecksArgs),
}

#[derive(Debug, clap::Args)]
pub struct ChecksArgs {
    /// Pull request or branch [default: the branch that is checked out].
    #[arg(value_name = "NUMBER|URL|BRANCH")]
    subject: Option<String>,
    #[arg(long, short = 'R', help = checkout_repo::REPO_HELP, requires = "subject")]
    repo: Option<RepoName>,
    /// Wait until the checks have ended.
    #[arg(long)]
    watch: bool,
    /// Stop waiting at the first failure.
    #[arg(long, requires = "watch")]
    fail_fast: bool,
    /// Look again after this many seconds while waiting.
    #[arg(long, short, value_name = "SECONDS", default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..))]
    interval: u64,
    /// Open the commit's page in the browser.
    #[arg(long, short)]
    web: bool,
    #[arg(long, help = fields::HELP, value_delimiter = ',', value_parser = FIELDS)]
    fields: Vec<String>,
}

pub async fn run(client: &Client, Command::Checks(args): Command, json: bool) -> Result<u8, Failure> {
    let request = find_commit(client, &args).await?;
    if args.web {
        return browse::open(
            &client.page_url(&format!("/commit/{}/{}", request.repo, request.commit), &[]),
            json,
        )
        .await;
    }
    output::notice(&format!("checks of commit {}", run_view::short_commit(&request.commit)));
    let mut verdict = client.get(&request).await?;
    while args.watch && is_open(&verdict) && !(args.fail_fast && exit_code(&verdict) == 1) {
        tokio::time::sleep(Duration::from_secs(args.interval)).await;
        verdict = client.get(&request).await?;
    }
    if !args.fields.is_empty() {
        return fields::print_all(list_checks(client, &verdict).await?.into_iter(), &args.fields).map(|()| 0);
    }
    if json {
        output::print_json(&verdict)?;
    } else {
        let cells = ["name", "bucket", "workflow", "event", "link", "description"];
        let row = |check: Value| cells.map(|cell| table::or_dash(check[cell].as_str())).into();
        let columns = ["name", "state", "workflow", "event", "link", "description"];
        table::print(&columns, list_checks(client, &verdict).await?.into_iter().map(row))?;
    }
    Ok(exit_code(&verdict))
}

/// Returns the repository and the number in the URL of a pull request on a forge.
fn parse_url(text: &str) -> Option<(String, u64)> {
    let url = url::Url::parse(text).ok()?;
    let (repo, rest) =
        ["/pull/", "/pulls/", "/-/merge_requests/"].iter().find_map(|mark| url.path().rsplit_once(mark))?;
    Some((repo.trim_start_matches('/').to_owned(), rest.split('/').next()?.parse().ok()?))
}

async fn find_commit(client: &Client, args: &ChecksArgs) -> Result<GetVerdict, Failure> {
    let git = Git::in_dir(Path::new("."));
    let given = args.subject.as_deref().unwrap_or_default();
    let (repo, number) = parse_url(given).unzip();
    let repo =
        checkout_repo::name_or_default(client, repo.or(args.repo.as_ref().map(ToString::to_string))).await?;
    let pull_request = number.or(given.trim_start_matches('#').parse().ok());
    let subject = if given.is_empty() {
        git.run(&["symbolic-ref", "--short", "HEAD"]).await?
    } else {
        given.to_owned()
    };
    let branch = pull_request.is_none().then(|| subject.clone());
    let filter = ListRuns { repo: Some(repo.clone()), pull_request, branch, ..ListRuns::default() };
    // The filter for a branch also finds tags and the branches of forks with that name.
    let moves_head = |run: &RunView| match (run.event.as_str(), &run.pull_request) {
        _ if run.rerun_of.is_some() => false,
        ("push", _) => run.git_ref.strip_prefix("refs/heads/") == Some(subject.as_str()),
        ("pull_request", Some(pull)) => pull_request == Some(pull.number) || pull.branch == subject,
        _ => false,
    };
    let Some(run) = resolve::find_runs(client, &filter, page::MAX_LIMIT).await?.into_iter().find(moves_head)
    else {
        let why =
            format!("found no checks of {subject} in {repo}\nfor those of a push: troupe pr checks BRANCH");
        return Err(Problem::new(Code::NotFound, why).into());
    };
    // Just after a push, the newest run is still that of the commit before.
    let pushed = if given.is_empty() { pushed_instead_of(&git, &run.commit).await? } else { None };
    let commit = pushed.unwrap_or(run.commit);
    if given.is_empty() && git.run(&["rev-parse", "HEAD"]).await? != commit {
        output::warn([
            "the branch's newest commit is not the one that is checked out; for yours: troupe run watch",
        ]);
    }
    Ok(GetVerdict { repo, commit })
}

/// Returns the commit that this checkout has pushed, if that has replaced `built`.
async fn pushed_instead_of(git: &Git, built: &str) -> Result<Option<String>, Failure> {
    let history = git.try_run(&["rev-list", "--walk-reflogs", "@{push}"]).await?.unwrap_or_default();
    let is_replaced = history.lines().any(|commit| commit == built)
        || git.run(&["merge-base", "--is-ancestor", "--", built, "@{push}"]).await.is_ok();
    Ok(git.try_run(&["rev-parse", "@{push}"]).await?.filter(|_| is_replaced))
}

/// Only the status `troupe` gives a skipped workflow a result.
fn counted(verdict: &VerdictView) -> impl Iterator<Item = &WorkflowResultView> {
    verdict.workflows.iter().filter(|one| one.counts && (one.skipped.is_none() || verdict.combined_status))
}

/// Without the status `troupe`, gaps only explain why there are no checks.
fn gaps(verdict: &VerdictView) -> &[VerdictGapView] {
    if verdict.combined_status || counted(verdict).next().is_none() { &verdict.gaps } else { &[] }
}

fn is_open(verdict: &VerdictView) -> bool {
    verdict.pending_delivery || counted(verdict).any(|workflow| workflow.open)
}

pub fn exit_code(verdict: &VerdictView) -> u8 {
    let states = counted(verdict).map(|one| one.state.as_str());
    let states = Vec::from_iter(states.chain(gaps(verdict).iter().map(|gap| gap.state.as_str())));
    if states.contains(&"failure")
        || counted(verdict).filter_map(|one| one.run.as_ref()).any(|run| run.failing)
    {
        1
    } else if states.is_empty() || states.contains(&"pending") || is_open(verdict) {
        EXIT_PENDING
    } else {
        0
    }
}

/// Returns a check for each job, for each workflow without jobs, and for each gap.
async fn list_checks(client: &Client, verdict: &VerdictView) -> Result<Vec<Value>, Failure> {
    let mut checks = Vec::new();
    for workflow in counted(verdict) {
        let mut own = Vec::new();
        if let Some(run) = workflow.run.as_ref().filter(|run| !run.removed) {
            let jobs = run_view::fetch(client, client.parse_id(&run.id)?).await?.jobs;
            own.extend(
                jobs.iter().filter(|job| job.form != "group").map(|job| describe_job(job, client.addr())),
            );
        }
        if own.is_empty() {
            own.push(describe_check(&workflow.name, &workflow.state, &workflow.result));
        }
        for mut check in own {
            check["workflow"] = json!(workflow.name);
            check["event"] = json!(workflow.event);
            checks.push(check);
        }
    }
    checks.extend(gaps(verdict).iter().map(|gap| describe_check("troupe", &gap.state, &gap.message)));
    Ok(checks)
}

fn describe_job(job: &JobView, addr: &str) -> Value {
    let state = match job.outcome.as_deref() {
        None => gh::runs::job_status(job),
        outcome => gh::runs::conclusion(outcome),
    };
    let mut check = describe_check(gh::runs::job_name(job), state, job.reason.as_deref().unwrap_or_default());
    check["link"] = format!("{addr}/jobs/{}", job.id).into();
    check["startedAt"] = fields::time(job.started_at).into();
    check["completedAt"] = fields::time(job.finished_at).into();
    check
}

fn describe_check(name: &str, state: &str, description: &str) -> Value {
    let bucket = match state {
        "success" => "pass",
        "failure" | "timed_out" => "fail",
        "skipped" => "skipping",
        "cancelled" => "cancel",
        _ => "pending",
    };
    json!({
        "name": name, "state": state.to_uppercase(), "bucket": bucket, "description": description,
        "workflow": "", "event": "", "link": "", "startedAt": fields::time(None), "completedAt": fields::time(None),
    })
}
