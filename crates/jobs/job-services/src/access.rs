//! The address and the secret with which a job uses its services.

use std::net::SocketAddr;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use domain::AttemptId;
use serde::{Deserialize, Serialize};
use serde_json::json;
use storage::caches::CacheAccess;
use subtle::ConstantTimeEq;

/// The secret's prefix. Log masking delays any output that ends with what could be the start of a secret.
/// With this prefix, every encoding of the secret starts with a capital letter, and output rarely ends in
/// one.
const PREFIX: &str = "TRP_";
/// Permission bits for the cache scope in the token's `ac` claim.
const READ: u8 = 1;
const WRITE: u8 = 2;

/// The address and secret that a job uses to reach its services. They stay the same for the whole attempt,
/// even across a node restart.
#[derive(Clone, Serialize, Deserialize)]
pub struct Access {
    /// The address that programs in the job connect to.
    pub address: SocketAddr,
    /// Authenticates the job's requests, as part of either the token or the URL. Logs must mask it.
    pub secret: String,
    /// Authenticates requests for identity tokens. Jobs hand the other secret to build tools, which must not get those.
    #[serde(default = "new_secret")]
    pub identity_secret: String,
    #[serde(default)]
    pub api_route: ApiRoute,
}

/// Where a job's `GITHUB_API_URL` leads.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ApiRoute {
    Forge,
    /// Through the node, which also answers for Troupe's runs. The default is for jobs that release 0.4 has started.
    #[default]
    Node,
    /// Through the node, because the job cannot reach the forge.
    OnlyNode,
}

fn new_secret() -> String {
    format!("{PREFIX}{}", hex::encode(rand::random::<[u8; 20]>()))
}

impl Access {
    /// Generates a random secret for the services at `address`.
    #[must_use]
    pub fn new(address: SocketAddr) -> Self {
        Self { address, secret: new_secret(), identity_secret: new_secret(), api_route: ApiRoute::default() }
    }

    /// Returns the environment variables through which programs find the services.
    #[must_use]
    pub fn variables(&self, attempt: AttemptId, caches: &CacheAccess) -> Vec<(String, String)> {
        let url = format!("http://{}/", self.address);
        let variables = [
            ("TROUPE_BUILD_CACHE_URL", self.build_cache_url()),
            ("ACTIONS_CACHE_URL", url.clone()),
            ("ACTIONS_RESULTS_URL", url),
            ("ACTIONS_RUNTIME_TOKEN", self.token(attempt, caches)),
            ("ACTIONS_CACHE_MODE", caches.mode().as_str().to_owned()),
        ];
        variables.map(|(name, value)| (name.to_owned(), value)).into()
    }

    /// Builds `ACTIONS_RUNTIME_TOKEN`. It has the form of a JWT, because clients read the run and job ids
    /// from it. The server serves only one job and ignores the claims, so the secret stands in for the
    /// signature.
    fn token(&self, attempt: AttemptId, caches: &CacheAccess) -> String {
        let header = json!({ "typ": "JWT", "alg": "HS256" });
        let permission = READ * u8::from(caches.mode().restores()) + WRITE * u8::from(caches.mode().saves());
        let claims = json!({
            "scp": format!("Actions.Results:{}:{}", attempt.job.run, attempt.job),
            // BuildKit's client rejects a token without `ac`, `nbf` and `exp`.
            "ac": json!([{ "Scope": caches.own_scope(), "Permission": permission }]).to_string(),
            "nbf": 0,
            "exp": u32::MAX,
        });
        let [header, claims] = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        format!("{header}.{claims}.{}", self.secret)
    }

    /// Returns the job's `GITHUB_API_URL`, given the forge's own.
    #[must_use]
    pub fn api_url_for(&self, api_url: &str) -> String {
        if self.api_route == ApiRoute::Forge { api_url.to_owned() } else { self.own_url_for(api_url) }
    }

    /// Returns the URL at which the services stand in for a forge's API. It keeps the path, from which clients derive others.
    pub(crate) fn own_url_for(&self, api_url: &str) -> String {
        format!("http://{}{}", self.address, crate::forge::split_origin(api_url).1)
    }

    pub(crate) fn build_cache_url(&self) -> String {
        format!("http://{}/build/{}", self.address, self.secret)
    }

    pub(crate) fn signed_url(&self, path: &str) -> String {
        format!("http://{}/signed/{path}?sig={}", self.address, self.secret)
    }

    /// Returns the variables through which programs ask for an identity token.
    #[must_use]
    pub fn identity_variables(&self) -> [(String, String); 2] {
        // Clients append `&audience=`.
        let url = format!("http://{}/identity?api-version=2.0", self.address);
        [
            ("ACTIONS_ID_TOKEN_REQUEST_URL".to_owned(), url),
            ("ACTIONS_ID_TOKEN_REQUEST_TOKEN".to_owned(), self.identity_secret.clone()),
        ]
    }

    pub(crate) fn accepts_secret(&self, secret: &str, is_for_identity: bool) -> bool {
        let own = if is_for_identity { &self.identity_secret } else { &self.secret };
        own.as_bytes().ct_eq(secret.as_bytes()).into()
    }
}
