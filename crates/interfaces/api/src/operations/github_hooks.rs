//! Receives the one webhook that a GitHub App has for all its repositories.

use domain::{ConnectionKind, Reply, RepoId, RunId};
use forge::{Forge, Webhook};
use forge_api::github::{self, RerunRequest};
use state_machine::StartRerun;

use super::hooks::{self, VerifiedWebhook};
use crate::dto::DeliveryReceipt;
use crate::endpoint::endpoint;
use crate::problem::{Code, OrProblem as _, Problem};
use crate::request::Request;
use crate::services::Api;
pub use api_model::operations::github_hooks::ReceiveAppWebhook;

endpoint!(ReceiveAppWebhook => receive_app_webhook, without_token);

async fn receive_app_webhook(api: &Api, request: &mut Request) -> Result<DeliveryReceipt, Problem> {
    let name = request.path_values.get("connection").to_owned();
    let (body, _permit) = hooks::read_body(api, request).await?;
    let settings = api.queries(None).connection(&name).map(|one| one.settings.clone());
    let app = settings.filter(|settings| settings.kind == ConnectionKind::GitHub);
    let secret = if app.is_some() { Some(webhook_secret(api, &name).await?) } else { None };
    let client_id = app.map(|app| app.client_id.clone()).unwrap_or_default();
    let extract = |webhook: &Webhook| {
        (github::repository_id(&webhook.json), github::rerun_request(&webhook.event_name, &webhook.json))
    };
    let verified = hooks::verify_and_parse(api, request, body, secret, extract).await?;
    let VerifiedWebhook { webhook, deliveries, extracted: (forge_id, rerun) } =
        verified.map_err(hooks::rejection_problem)?;
    let name = name.into();
    let forge = Forge::GitHub.as_str();
    let find = || api.queries(None).linked_repo(&name, forge_id?);
    if forge_id.is_some() && find().is_none() {
        // The repository may have been enabled through another node a moment ago.
        api.store.linearizable().await.or_problem()?;
    }
    let reason = match (find(), rerun.filter(|rerun| rerun.is_for_app(&client_id))) {
        (Some(repo), None) => return hooks::commit_deliveries(api, forge, repo, deliveries).await,
        (Some(repo), Some(rerun)) => run_again(api, repo, rerun, webhook.key).await?,
        (None, _) => "the event is about no repository that is enabled".to_owned(),
    };
    hooks::count_webhook(forge, "no_run");
    Ok(DeliveryReceipt { delivery: None, duplicate: false, reason: Some(reason), more: Vec::new() })
}

async fn webhook_secret(api: &Api, connection: &str) -> Result<String, Problem> {
    let server = api.connector.server(connection).await.map_err(|why| {
        tracing::warn!(connection, %why, "cannot open the webhook secret of a connection");
        Problem::new(Code::Unavailable, "cannot check signatures now; see the node's log")
    })?;
    Ok(server.secrets.webhook_secret)
}

/// Reruns the runs or the job that the checks stand for. Returns what happened, for GitHub's list of deliveries.
async fn run_again(api: &Api, repo: RepoId, request: RerunRequest, key: String) -> Result<String, Problem> {
    let commands = match api.queries(None).runs(api).rerun_commands(repo, request, &key).await? {
        Ok(commands) => commands,
        Err(why) => return Ok(why.to_string()),
    };
    api.admit_new_jobs()?;
    let mut started = Vec::new();
    let mut first_problem = None;
    // One refused run must not keep the others from starting.
    for command in commands {
        match start_rerun(api, command).await {
            Ok(id) => started.push(id.to_string()),
            Err(problem) => first_problem = first_problem.or(Some(problem)),
        }
    }
    let noun = if started.len() == 1 { "run" } else { "runs" };
    first_problem.map_or_else(|| Ok(format!("it started the {noun} {}", started.join(", "))), Err)
}

async fn start_rerun(api: &Api, rerun: StartRerun) -> Result<RunId, Problem> {
    let of = rerun.of;
    let command = api.queries(None).runs(api).find(of.into()).await?.rerun_command(api, rerun).await?;

    let propose = || async { Ok(api.store.propose(command.clone()).await.or_problem()?.reply) };
    let reply = Box::pin(api.with_run_in_state(of, propose)).await?;
    match reply {
        Reply::Run { id, .. } => Ok(id),
        other => Err(Problem::unexpected_reply(other)),
    }
}
