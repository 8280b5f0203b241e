//! Sign-in and renewal, and the browser and settings that these tests share.

mod forges;
mod mock_forges;
mod mock_provider;
mod oidc_provider;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use fixtures::Result;
use fixtures::identity_provider::{CLIENT_ID, CLIENT_SECRET};
use forge_api::{Error, ForgeClient};
use reqwest::Url;
use sign_in::{Challenge, Credentials, Identity, Provider, ProviderKind};

/// Never called: the browser stops before it.
const REDIRECT_URL: &str = "https://troupe.example/signed-in";
const TIMEOUT: Duration = Duration::from_secs(20);

type Query = Vec<(String, String)>;

fn provider<'a>(client: &'a ForgeClient, url: &'a str) -> Provider<'a> {
    Provider {
        client,
        kind: ProviderKind::Oidc { groups_claim: "groups".into(), extra_scopes: Vec::new() },
        url,
        api_url: url,
        client_id: CLIENT_ID,
        client_secret: CLIENT_SECRET,
        redirect_url: REDIRECT_URL,
    }
}

fn ada(groups: &[&str]) -> Identity {
    let groups = groups.iter().map(|group| (*group).to_owned()).collect();
    Identity { subject: "id-of-ada".into(), name: "ada".into(), groups, ..Identity::default() }
}

/// Follows the provider's redirects, chooses Ada on its page if it has one, and returns the callback's query.
async fn browse(provider: &Provider<'_>, challenge: &Challenge) -> Result<Query> {
    let mut url = Url::parse(&provider.authorize_url(challenge).await?)?;
    let browser = http_client()?;
    let mut cookies = BTreeMap::new();
    for _ in 0..10 {
        if url.as_str().starts_with(REDIRECT_URL) {
            return Ok(url.query_pairs().into_owned().collect());
        }
        let header: Vec<_> = cookies.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let response = browser.get(url.clone()).header("cookie", header.join("; ")).send().await?;
        for cookie in response.headers().get_all("set-cookie") {
            let pair = cookie.to_str()?.split(';').next().and_then(|pair| pair.split_once('='));
            cookies.extend(pair.map(|(name, value)| (name.to_owned(), value.to_owned())));
        }
        url = match response.error_for_status()?.headers().get("location") {
            Some(location) => url.join(location.to_str()?)?,
            None => url.join("?account=ada")?,
        };
    }
    Err("the provider did not send the browser back".into())
}

/// Trusts no certificates, because loading this machine's takes longer than most of these tests.
fn http_client() -> Result<reqwest::Client> {
    let builder = reqwest::Client::builder().tls_certs_only([]).no_proxy().timeout(TIMEOUT);
    Ok(builder.redirect(reqwest::redirect::Policy::none()).build()?)
}

/// The inner result is that of [`Provider::finish`].
async fn sign_in(provider: &Provider<'_>) -> Result<std::result::Result<(Identity, Credentials), Error>> {
    let challenge = Challenge::random();
    let query = browse(provider, &challenge).await?;
    Ok(provider.finish(&challenge, &query).await)
}

#[track_caller]
fn assert_fails<T: Debug>(result: std::result::Result<T, Error>, variant: fn(String) -> Error, cause: &str) {
    let is_expected =
        |error: &Error| *error == variant(error.to_string()) && error.to_string().contains(cause);
    assert!(
        result.as_ref().is_err_and(is_expected),
        "expected {:?}, found {result:?}",
        variant(cause.into())
    );
}
