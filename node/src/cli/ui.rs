//! `troupe ui`: prints a link that signs a browser in.

use reqwest::Method;
use serde_json::json;

use super::reference::Reference;
use super::target::Target;
use super::{Client, Failure, resolve, runs, table};
use crate::api::dto::SignInLink;

/// Returns the exit code.
pub async fn run(client: &Client, target: Option<&Reference>, json: bool) -> Result<u8, Failure> {
    let next = match target {
        Some(reference) => format!("?next={}", page(client, reference).await?),
        None => String::new(),
    };
    let link: SignInLink = client.take(client.call(Method::POST, "/v1/sign-in-links", &json!({})).await?)?;
    let url = format!("{}{}{next}", client.addr(), link.path);
    client.print_result(&json!({ "url": url, "expires_at": link.expires_at }), &url, json)?;
    if !json {
        let expires = table::when(Some(link.expires_at));
        table::say(&format!("the link signs in once, with your token's right, and expires {expires}"));
    }
    Ok(0)
}

/// Returns the path of a page, escaped for a query.
async fn page(client: &Client, reference: &Reference) -> Result<String, Failure> {
    let (target, attempt) = resolve::target(client, reference).await?;
    // Do not spend the link on a page that does not exist.
    target.jobs(&runs::fetch(client, target.run()).await?)?;
    Ok(match (target, attempt) {
        (Target::Run(run), _) => format!("/runs/{run}"),
        (Target::Job(job), None) => format!("/jobs/{job}"),
        (Target::Job(job), Some(number)) => format!("/jobs/{job}%3Fattempt%3D{number}"),
    })
}
