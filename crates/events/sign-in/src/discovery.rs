//! Finds the endpoints and abilities of an OpenID Connect provider (OpenID Connect Discovery 1.0).

use forge_api::{Error, ForgeClient};
use reqwest::Url;
use serde::Deserialize;

use crate::http::{self, excerpt};
use crate::token_endpoint::ClientAuthentication;

const DOCUMENT_PATH: &str = "/.well-known/openid-configuration";

#[derive(Deserialize)]
pub(crate) struct Discovery {
    pub(crate) issuer: String,
    pub(crate) authorization_endpoint: String,
    pub(crate) token_endpoint: String,
    pub(crate) jwks_uri: String,
    pub(crate) userinfo_endpoint: Option<String>,
    pub(crate) scopes_supported: Option<Vec<String>>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
    #[serde(default)]
    pub(crate) authorization_response_iss_parameter_supported: bool,
}

impl Discovery {
    pub(crate) async fn fetch(client: &ForgeClient, issuer: &str) -> Result<Self, Error> {
        let issuer = issuer.trim_end_matches('/');
        // Providers show the document's address, so people give that. The error below then names the issuer.
        let url = format!("{}{DOCUMENT_PATH}", issuer.trim_end_matches(DOCUMENT_PATH));
        if !is_http(&url) {
            return Err(Error::Invalid(format!("expected an http or https URL, found {}", excerpt(issuer))));
        }
        let found: Self = http::send(client, &url, None, None).await?.parse("an OpenID configuration")?;
        // People cannot know whether the issuer ends with a slash. Tokens must match the provider's spelling.
        if found.issuer.strip_suffix('/').unwrap_or(&found.issuer) != issuer {
            let named = excerpt(&found.issuer);
            return Err(Error::Invalid(format!("the provider at {issuer} says that its issuer is {named}")));
        }
        found.check_endpoints()?;
        Ok(found)
    }

    /// Browsers are sent to one endpoint and secrets to others, so none may be less protected than the issuer.
    fn check_endpoints(&self) -> Result<(), Error> {
        let required = [&self.authorization_endpoint, &self.token_endpoint, &self.jwks_uri];
        for endpoint in required.into_iter().chain(&self.userinfo_endpoint) {
            if !is_http(endpoint) || (is_https(&self.issuer) && !is_https(endpoint)) {
                let endpoint = excerpt(endpoint);
                return Err(Error::Invalid(format!(
                    "the provider's endpoint {endpoint} is not an https URL"
                )));
            }
        }
        Ok(())
    }

    pub(crate) fn client_authentication(&self) -> Result<ClientAuthentication, Error> {
        let Some(methods) = &self.token_endpoint_auth_methods_supported else {
            return Ok(ClientAuthentication::Basic);
        };
        let lists = |wanted: &str| methods.iter().any(|method| method == wanted);
        match (lists("client_secret_basic"), lists("client_secret_post")) {
            (true, true) => Ok(ClientAuthentication::BasicThenForm),
            (true, false) => Ok(ClientAuthentication::Basic),
            (false, true) => Ok(ClientAuthentication::Form),
            (false, false) => Err(Error::Invalid(
                "the provider accepts neither client_secret_basic nor client_secret_post".into(),
            )),
        }
    }

    pub(crate) fn lists_scope(&self, scope: &str) -> bool {
        self.scopes_supported.iter().flatten().any(|listed| listed == scope)
    }
}

fn is_http(url: &str) -> bool {
    Url::parse(url).is_ok_and(|url| matches!(url.scheme(), "http" | "https"))
}

fn is_https(url: &str) -> bool {
    Url::parse(url).is_ok_and(|url| url.scheme() == "https")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn endpoints_of_an_https_issuer_must_be_https() {
        let check = |endpoint: &str| {
            let url = "https://id.example";
            let document = json!({
                "issuer": url, "authorization_endpoint": endpoint, "token_endpoint": url, "jwks_uri": url,
            });
            serde_json::from_value::<Discovery>(document).unwrap().check_endpoints()
        };
        assert_eq!(check("https://login.example/authorize?tenant=1"), Ok(()));
        for endpoint in ["http://id.example/authorize", "javascript:void(0)", "/authorize"] {
            assert!(check(endpoint).is_err(), "{endpoint}");
        }
    }
}
