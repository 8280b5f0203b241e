//! Tests the calls to forges: against the mock forges, and Gitea's lists against answers in the form that
//! Gitea 1.25 gives.

mod errors;
mod gitea;
mod github;
mod gitlab;
mod missed_webhooks;
mod rate_limits;
mod statuses;

use std::time::Duration;

use domain::Right;
use fixtures::Result;
use forge::Forge;
use forge_api::{ForgeClient, ForgeRepo, default_api_url};

const TIMEOUT: Duration = Duration::from_secs(30);
const COMMIT: &str = "1111111111111111111111111111111111111111";

fn client() -> Result<ForgeClient> {
    Ok(ForgeClient::new(TIMEOUT)?)
}

/// Follows no redirects.
fn browser() -> Result<reqwest::Client> {
    Ok(egress::http::for_downloads()
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        .timeout(TIMEOUT)
        .build()?)
}

fn rights(repos: &[ForgeRepo]) -> Vec<(&str, Option<Right>)> {
    repos.iter().map(|repo| (repo.full_name.as_str(), repo.right)).collect()
}

#[test]
fn api_url_follows_from_the_web_url() {
    for (forge, web_url, api_url) in [
        (Forge::GitHub, "https://GitHub.com/", "https://api.github.com"),
        (Forge::GitHub, "https://acme.ghe.com", "https://api.acme.ghe.com"),
        (Forge::GitHub, "https://git.example", "https://git.example/api/v3"),
        (Forge::Forgejo, "https://example.com/git/", "https://example.com/git/api/v1"),
        (Forge::GitLab, "https://gitlab.com", "https://gitlab.com/api/v4"),
    ] {
        assert_eq!(default_api_url(forge, web_url).as_deref(), Some(api_url));
    }
}
