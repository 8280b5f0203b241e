//! Asks Microsoft Graph for the groups of somebody who has too many for an ID token.

use forge_api::{Error, ForgeClient};
use reqwest::Url;
use serde::Deserialize;

use crate::http;

const PATH: &str = "/v1.0/me/transitiveMemberOf?$select=id&$top=999";
const MAX_PAGES: usize = 20;

#[derive(Deserialize)]
struct Page {
    value: Vec<Group>,
    #[serde(rename = "@odata.nextLink")]
    next: Option<String>,
}

#[derive(Deserialize)]
struct Group {
    id: String,
}

/// Returns the groups' ids. Graph also serves Entra's userinfo endpoint, in each of Microsoft's clouds. The address that
/// the token itself names is that of a retired API.
pub(crate) async fn groups(
    client: &ForgeClient,
    userinfo_url: Option<&str>,
    access_token: &str,
) -> Result<Vec<String>, Error> {
    let refusal = || {
        Error::Invalid(
            "the provider has left out your groups, because there are too many, and does not list them; an administrator \
             can add the scope User.Read, or make it send only the groups that are assigned to the application"
                .to_owned(),
        )
    };
    let origin =
        userinfo_url.and_then(|url| Url::parse(url).ok()).ok_or_else(refusal)?.origin().ascii_serialization();
    let mut url = format!("{origin}{PATH}");
    let mut all = Vec::new();
    for _ in 0..MAX_PAGES {
        let response = http::send(client, &url, Some(format!("Bearer {access_token}")), None).await?;
        let page: Page = response.parse("groups").map_err(|_| refusal())?;
        all.extend(page.value.into_iter().map(|group| group.id));
        match page.next {
            None => return Ok(all),
            // The token goes to no other server.
            Some(next) if next.starts_with(&format!("{origin}/")) => url = next,
            Some(_) => break,
        }
    }
    Err(refusal())
}
