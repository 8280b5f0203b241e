//! Builds the requests with which a GitHub App obtains and revokes a job's token, and defines the response
//! types. Does no I/O.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::json;

use crate::status::{Request, encode_path};

/// Maps a permission name, such as `contents`, to its access level: `read` or `write`.
pub type Permissions = BTreeMap<String, String>;

/// The description of the Apps that Troupe creates. Webhooks about checks repeat it, which tells Troupe's own.
pub const DESCRIPTION: &str = "Runs workflows on a Troupe cluster.";

/// How far a JWT's issue time is backdated to allow for clock skew, as GitHub recommends.
const BACKDATE_SECONDS: u64 = 60;
/// Seconds until a JSON Web Token expires. GitHub accepts at most ten minutes, by its own clock.
const LIFETIME_SECONDS: u64 = 300;

/// Builds the header and the claims of a JWT, which the app's key then signs with RS256. `app` is the app's
/// client id or app id. `now` is Unix time in seconds.
#[must_use]
pub fn jwt_parts(app: &str, now: u64) -> [String; 2] {
    let claims = json!({ "iat": now - BACKDATE_SECONDS, "exp": now + LIFETIME_SECONDS, "iss": app });
    [json!({ "alg": "RS256", "typ": "JWT" }), claims].map(|part| part.to_string())
}

/// The installation of a GitHub App in a repository.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Installation {
    id: u64,
    /// The permissions that the repository's owner has granted to the app.
    #[serde(default)]
    permissions: Permissions,
}

/// Builds the request that looks up the app's [`Installation`] in a repository.
#[must_use]
pub fn installation_request(api_url: &str, repository: &str, jwt: &str) -> Request {
    request(
        "GET",
        format!("{}/repos/{}/installation", api_url.trim_end_matches('/'), encode_path(repository)),
        jwt,
        "",
    )
}

impl Installation {
    /// Builds the request for a [`Token`] limited to one repository. Reduces `wanted` to the permissions that
    /// the owner has granted, because GitHub rejects a request for more.
    #[must_use]
    pub fn token_request(&self, api_url: &str, repository: &str, wanted: &Permissions, jwt: &str) -> Request {
        let name = repository.rsplit('/').next().unwrap_or(repository);
        // Always request `metadata`, which every token can read anyway. GitHub treats an empty set as a
        // request for all permissions.
        let mut permissions = Permissions::from([("metadata".to_owned(), "read".to_owned())]);
        for (name, level) in wanted {
            // Workflow files write `pull-requests`, but the API expects `pull_requests`.
            let name = name.replace('-', "_");
            match self.permissions.get(&name).map(String::as_str) {
                None => {}
                Some("read") => drop(permissions.insert(name, "read".to_owned())),
                Some(_) => drop(permissions.insert(name, level.clone())),
            }
        }
        let body = json!({ "repositories": [name], "permissions": permissions });
        let url = format!("{}/app/installations/{}/access_tokens", api_url.trim_end_matches('/'), self.id);
        request("POST", url, jwt, &body.to_string())
    }
}

#[derive(Clone, PartialEq, Eq, Deserialize)]
pub struct Token {
    pub token: String,
}

#[must_use]
pub fn revocation_request(api_url: &str, token: &str) -> Request {
    request("DELETE", format!("{}/installation/token", api_url.trim_end_matches('/')), token, "")
}

fn request(method: &'static str, url: String, token: &str, body: &str) -> Request {
    let headers = vec![
        ("authorization", format!("Bearer {token}")),
        ("accept", "application/vnd.github+json".to_owned()),
        ("content-type", "application/json".to_owned()),
        ("user-agent", "troupe".to_owned()),
    ];
    Request { method, url, headers, body: body.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_is_for_one_repository_and_has_only_granted_permissions() {
        let granted =
            r#"{"id": 7, "permissions": {"contents": "write", "issues": "read", "metadata": "read"}}"#;
        let installation: Installation = serde_json::from_str(granted).expect("an installation");
        let wanted = [("contents", "read"), ("issues", "write"), ("pull-requests", "write")];
        let wanted = wanted.map(|(name, level)| (name.to_owned(), level.to_owned())).into();
        let request = installation.token_request("https://api.github.com/", "o/r", &wanted, "jwt");
        assert_eq!(request.url, "https://api.github.com/app/installations/7/access_tokens");
        let body: serde_json::Value = serde_json::from_str(&request.body).expect("JSON");
        let permissions = json!({ "contents": "read", "issues": "read", "metadata": "read" });
        assert_eq!(body, json!({ "repositories": ["r"], "permissions": permissions }));
    }

    #[test]
    fn web_token_names_the_app_and_is_valid_for_minutes() {
        let [_, claims] = jwt_parts("Iv1.abc", 1000);
        assert_eq!(claims, r#"{"exp":1300,"iat":940,"iss":"Iv1.abc"}"#);
    }
}
