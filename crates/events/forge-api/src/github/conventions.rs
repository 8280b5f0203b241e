//! The constants of GitHub's API.

use crate::conventions::{Conventions, DeliveryEndpoints, OAuthEndpoints, OwnCi, owner_and_name_path};

pub(super) const API_URL: &str = "https://api.github.com";
const DELIVERIES: DeliveryEndpoints =
    DeliveryEndpoints { list: "deliveries", page_size: 100, resend: "attempts" };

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
