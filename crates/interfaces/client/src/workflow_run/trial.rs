//! `troupe workflow run --cluster`: sends the working tree's changes, and runs a workflow on them in the cluster.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use common::size;
use domain::limits::MAX_TRIAL_BYTES;

use super::checkout::Checkout;
use super::job_output::OutputStream;
use super::{Args, artifacts, follow, is_dispatch, print_result, reduce_to_job, working_tree};
use crate::git::Git;
use crate::interrupts::Interrupts;
use crate::{Client, Failure, checkout_repo, deliveries, failed_jobs, output, run_view};
use api_model::dto::{self, Input};
use api_model::operations::dispatches::StartTrial;

pub async fn run(client: &Client, args: &Args, workflow: &[u8], json: bool) -> Result<u8, Failure> {
    let checkout = Checkout::around(&args.file).await?;
    let git = checkout.git();
    let (repo, remotes) = match &args.repo {
        Some(name) => {
            let known = checkout_repo::find_all(client, &git)
                .await?
                .into_iter()
                .find(|repo| repo.name == name.as_str());
            (name.to_string(), known.map(|repo| repo.remotes).unwrap_or_default())
        }
        None => checkout_repo::find(client, &git).await.map(|repo| (repo.name, repo.remotes))?,
    };
    let trial = describe(args, workflow, &checkout, find_base(&git, &remotes).await?).await?;
    // From here on, an interrupt cancels the run.
    let interrupts = Interrupts::listen()?;
    let started = async {
        let receipt = client.call_with(&StartTrial { repo }, &trial).await?.parse()?;
        deliveries::wait_for_runs(client, client.parse_id(&receipt.delivery.unwrap_or_default())?).await
    };
    let followed = async {
        let run =
            started.await?.pop().ok_or_else(|| Failure::RunNotCreated { source: "it has no run".into() })?;
        output::notice(&format!("trial {}: {}/runs/{}", run_view::label(&run), client.addr(), run.id));
        let id = client.parse_id(&run.id)?;
        let to = if json { OutputStream::Stderr } else { OutputStream::Stdout };
        let ended = follow::follow(client, None, id, &interrupts, to).await?;
        if let Some(dir) = &args.artifacts {
            artifacts::copy_all(client, id, &ended.run, dir).await?;
        }
        if !json {
            failed_jobs::explain(client, id, &ended.run).await;
        }
        let code = print_result(&ended, json)?;
        run_view::suggest_next(id, &ended.run, !json);
        Ok(code)
    };
    tokio::select! {
        code = followed => code,
        () = interrupts.wait_for(2) => {
            output::notice("the trial may still be running; to cancel it: troupe run cancel");
            Err(Failure::Interrupted)
        }
    }
}

/// Returns the newest commit of the checked-out history that one of these remotes has, or any if there are none.
async fn find_base(git: &Git, remotes: &[String]) -> Result<String, Failure> {
    let pushed = Vec::from_iter(remotes.iter().map(|remote| format!("--remotes={remote}")));
    let mut args = vec!["rev-list", "--boundary", "--date-order", "HEAD", "--not"];
    args.extend(pushed.iter().map(String::as_str).chain(remotes.is_empty().then_some("--remotes")));
    let unpushed = git.run(&args).await?;
    match unpushed.lines().find_map(|line| line.strip_prefix('-')) {
        Some(base) => Ok(base.to_owned()),
        None if unpushed.is_empty() => Ok(git.run(&["rev-parse", "--verify", "HEAD"]).await?),
        None => {
            let why = "push this branch once, or run `git fetch`: the cluster needs one of its commits from the forge";
            Err(Failure::WrongInput { why: why.to_owned() })
        }
    }
}

async fn describe(
    args: &Args,
    workflow: &[u8],
    checkout: &Checkout,
    base: String,
) -> Result<dto::Trial, Failure> {
    let model = workflow::read(workflow).0;
    let replacement = reduce_to_job(args, workflow, model.as_ref(), checkout)?;
    let dir =
        tempfile::tempdir().map_err(|source| Failure::WriteFolder { path: std::env::temp_dir(), source })?;
    let (commit, pack) = working_tree::pack(checkout, dir.path(), &base, replacement).await?;
    if pack.len() > MAX_TRIAL_BYTES {
        let found = size::format(pack.len() as u64);
        let limit = size::format(MAX_TRIAL_BYTES as u64);
        let why = format!(
            "the changes since {} take {found} when packed, the limit is {limit}; push the large files, or let git ignore them",
            run_view::short_commit(&base)
        );
        return Err(Failure::WrongInput { why });
    }
    let inputs = args.input.iter().map(|(name, value)| (name.clone(), Input::Text(value.clone())));
    Ok(dto::Trial {
        workflow: checkout.workflow.clone(),
        git_ref: checkout.git_ref.clone(),
        base,
        commit,
        pack: STANDARD.encode(pack),
        title: checkout.message().await?.lines().next().unwrap_or_default().to_owned(),
        inputs: is_dispatch(&args.input, model.as_ref()).then(|| inputs.collect()),
        secrets: args.with_secrets,
    })
}
