//! The constants of GitLab's API.

use forge::status::encode_segment;

use crate::conventions::{Conventions, DeliveryEndpoints, OAuthEndpoints, OwnCi};

pub(crate) const GITLAB: Conventions = Conventions {
    title: "GitLab",
    default_web_url: None,
    api_path: "/api/v4",
    accept: "application/json",
    token_scheme: "Bearer",
    page_size_parameter: "per_page",
    first_page: "",
    repo_path: project_path,
    repos_by_id: "/projects",
    branches: "repository/branches",
    tags: Some("repository/tags"),
    dead_account_messages: &[
        "account has been blocked",
        "account has been deactivated",
        "account is pending approval",
        "password expired",
    ],
    own_ci: OwnCi::Other,
    oauth: OAuthEndpoints {
        authorize_path: "oauth/authorize",
        token_path: "oauth/token",
        scope: Some("read_api"),
    },
    deliveries: Some(DeliveryEndpoints { list: "events", page_size: 20, resend: "resend" }),
};

fn project_path(full_name: &str) -> Option<String> {
    full_name.contains('/').then(|| format!("/projects/{}", encode_segment(full_name)))
}
