//! `troupe ui`: prints a link that signs a browser in.

use serde_json::json;

use super::api_client::is_loopback;
use super::reference::Reference;
use super::target::Target;
use super::{Client, Failure, output, resolve, run_view, times};
use api_model::operations::sessions::CreateSignInLink;

pub async fn run(client: &Client, target: Option<&Reference>, json: bool) -> Result<u8, Failure> {
    let next = match target {
        Some(reference) => format!("?next={}", page_path(client, reference).await?),
        None => String::new(),
    };
    let link = client.get(&CreateSignInLink {}).await?;
    let here = format!("{}{}{next}", client.addr(), link.path);
    // The browser may be on another machine, which reaches no loopback, and must not use plain HTTP.
    let is_local = is_loopback(client.addr());
    let is_only_for_here = is_local || client.addr().starts_with("http://");
    let url = if is_only_for_here && link.url.starts_with("https://") {
        format!("{}{next}", link.url)
    } else {
        here.clone()
    };

    output::print_result(&json!({ "url": url, "expires_at": link.expires_at }), &url, json)?;
    if !json {
        if is_local && url != here {
            output::notice(&format!("on this machine, you can also open {here}"));
        }
        let expires = times::relative(Some(link.expires_at));
        output::notice(&format!("the link signs in once, with your token's right, and expires {expires}"));
    }
    Ok(0)
}

/// Returns the path of the run's or job's web page, escaped for use as a query parameter.
async fn page_path(client: &Client, reference: &Reference) -> Result<String, Failure> {
    let (target, attempt) = resolve::target(client, reference).await?;
    // Check that the target exists, so that the one-time link is not wasted on a missing page.
    target.jobs(&run_view::fetch(client, target.run()).await?)?;
    Ok(match (target, attempt) {
        (Target::Run(run), _) => format!("/runs/{run}"),
        (Target::Job(job), None) => format!("/jobs/{job}"),
        (Target::Job(job), Some(number)) => format!("/jobs/{job}%3Fattempt%3D{number}"),
    })
}
