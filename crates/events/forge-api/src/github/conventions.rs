//! The constants of GitHub's API.

use crate::conventions::{Conventions, DeliveryEndpoints, OAuthEndpoints, OwnCi, owner_and_name_path};

pub(super) const API_URL: &str = "https://api.github.com";
const DELIVERIES: DeliveryEndpoints =
    DeliveryEndpoints { list: "deliveries", page_size: 100, resend: "attempts" };

/// Returns the value of the header `X-GitHub-Api-Version`. GitHub's own servers end the older version in March 2028,
/// and Enterprise Server has the newer one only from 3.21 on. Troupe reads no field in which they differ.
pub(crate) fn api_version(url: &str) -> &'static str {
    let host =
        reqwest::Url::parse(url).ok().and_then(|url| url.domain().map(str::to_owned)).unwrap_or_default();
    if host == "api.github.com" || host.ends_with(".ghe.com") { "2026-03-10" } else { "2022-11-28" }
}

pub(crate) const GITHUB: Conventions = Conventions {
    title: "GitHub",
    default_web_url: Some("https://github.com"),
    api_path: "/api/v3",
    accept: "application/vnd.github+json",
    token_scheme: "Bearer",
    page_size_parameter: "per_page",
    first_page: "",
    repo_path: owner_and_name_path,
    repos_by_id: "/repositories",
    branches: "branches",
    tags: None,
    dead_account_messages: &["account was suspended", "account is suspended"],
    own_ci: OwnCi::GitHubActions,
    oauth: OAuthEndpoints {
        authorize_path: "login/oauth/authorize",
        token_path: "login/oauth/access_token",
        scope: None,
    },
    deliveries: Some(DELIVERIES),
};
