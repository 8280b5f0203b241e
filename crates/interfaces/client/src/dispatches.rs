//! `troupe dispatch` and `troupe event`: start workflows manually or on an external event.

use domain::RepoName;
use serde_json::{Map, Value};

use super::api_client::Reply;
use super::checkout_repo::RepoArg;
use super::{Client, Failure, output, table, workflows};
use api_model::dto::{self, DeliveryReceipt, Input, RepositoryEvent};
use api_model::operations::deliveries::GetDelivery;
use api_model::operations::dispatches::{Dispatch, TellRepository};

#[derive(Debug, clap::Args)]
#[command(allow_missing_positional = true)]
pub struct DispatchArgs {
    #[command(flatten)]
    pub repo: RepoArg,
    /// Path of the workflow in the repository, or its file name, name or id.
    pub workflow: String,
    /// Branch, tag or full ref to run it for [default: the repository's default branch].
    #[arg(long, short = 'r', visible_alias = "ref", value_name = "REF")]
    pub git_ref: Option<String>,
    /// Input of the workflow; can be repeated.
    #[arg(long, short = 'f', value_name = "NAME=VALUE", value_parser = parse_assignment)]
    pub input: Vec<(String, String)>,
}

#[derive(Debug, clap::Args)]
pub struct EventArgs {
    /// Name of the repository.
    repo: RepoName,
    /// Type of the event, as workflows list it under `types`.
    event_type: String,
    /// JSON object that workflows read as github.event.client_payload.
    #[arg(long, value_name = "JSON", default_value = "{}", value_parser = parse_object)]
    payload: Map<String, Value>,
}

/// Parses `NAME=VALUE`.
pub fn parse_assignment(text: &str) -> Result<(String, String), String> {
    let parts = text.split_once('=').filter(|(name, _)| !name.is_empty());
    parts
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .ok_or_else(|| "expected NAME=VALUE".to_owned())
}

pub fn parse_object(text: &str) -> Result<Map<String, Value>, String> {
    serde_json::from_str(text).map_err(|error| format!("expected a JSON object: {error}"))
}

pub async fn dispatch(client: &Client, args: DispatchArgs, json: bool) -> Result<u8, Failure> {
    let DispatchArgs { repo, workflow, git_ref, input } = args;
    let inputs = input.into_iter().map(|(name, value)| (name, Input::Text(value))).collect();
    let repo = repo.resolve(client).await?;
    let workflow = workflows::resolve_file(client, &repo, &workflow).await?;
    let body = dto::Dispatch { workflow, git_ref, inputs };
    let answer = client.call_with(&Dispatch { repo }, &body).await?;
    let code = print_delivery(&answer, json)?;
    // The cluster has tried it once by now, so a misspelled ref shows.
    let delivery = answer.parse()?.delivery.unwrap_or_default();
    if let Ok(view) = client.get(&GetDelivery { delivery }).await
        && view.state != "expanded"
        && !view.reason.is_empty()
    {
        output::notice(&format!("delivery {} waits: {}", view.id, table::one_line(&view.reason)));
    }
    Ok(code)
}

pub async fn event(client: &Client, args: EventArgs, json: bool) -> Result<u8, Failure> {
    let EventArgs { repo, event_type, payload: client_payload } = args;
    let body = RepositoryEvent { event_type, client_payload };
    let answer = client.call_with(&TellRepository { repo: repo.to_string() }, &body).await?;
    print_delivery(&answer, json)
}

fn print_delivery(answer: &Reply<DeliveryReceipt>, json: bool) -> Result<u8, Failure> {
    if json {
        output::print_json(answer)?;
    } else {
        let accepted = answer.parse()?;
        output::print(&accepted.delivery.unwrap_or_default())?;
    }
    Ok(0)
}
