//! The constants of the API of Gitea and Forgejo.

use crate::conventions::{Conventions, OAuthEndpoints, OwnCi, owner_and_name_path};

pub(crate) const GITEA: Conventions = Conventions {
    title: "Gitea",
    default_web_url: None,
    api_path: "/api/v1",
    accept: "application/json",
    token_scheme: "token",
    page_size_parameter: "limit",
    // Gitea ignores the page size in some lists unless the page is named.
    first_page: "&page=1",
    repo_path: owner_and_name_path,
    repos_by_id: "/repositories",
    branches: "branches",
    tags: None,
    dead_account_messages: &[
        "prohibited from signing in",
        "account is not activated",
        "must change your password",
    ],
    own_ci: OwnCi::GiteaActions,
    oauth: OAuthEndpoints {
        authorize_path: "login/oauth/authorize",
        token_path: "login/oauth/access_token",
        // Gitea refuses everybody who once agreed to another scope, until they revoke the application.
        scope: Some("read:user read:organization read:repository"),
    },
    deliveries: None,
};

pub(crate) const FORGEJO: Conventions = Conventions { title: "Forgejo", ..GITEA };
