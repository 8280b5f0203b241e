//! The address and the secret with which a job uses its services.

use std::net::SocketAddr;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use domain::AttemptId;
use serde::{Deserialize, Serialize};
use serde_json::json;
use storage::caches::CacheAccess;
use subtle::ConstantTimeEq;

/// The log holds back output that ends like the start of a secret. With this prefix, every encoding of the
/// secret starts with a capital letter, with which output rarely ends.
const PREFIX: &str = "TRP_";
/// Permissions for a scope in the token.
const READ: u8 = 1;
const WRITE: u8 = 2;

/// Stays the same for the whole attempt, also after a restart of its node.
#[derive(Clone, Serialize, Deserialize)]
pub struct Access {
    /// Where the job connects to.
    pub address: SocketAddr,
    /// Part of the token and of all URLs that need no token. Logs must mask it.
    pub secret: String,
}

impl Access {
    /// Creates a new secret.
    #[must_use]
    pub fn new(address: SocketAddr) -> Self {
        Self { address, secret: format!("{PREFIX}{}", hex::encode(rand::random::<[u8; 20]>())) }
    }

    /// The environment variables through which programs find the services.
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

    /// A JWT, because clients read their ids from it. The server knows its job and trusts no claim, so the
    /// secret takes the place of the signature.
    fn token(&self, attempt: AttemptId, caches: &CacheAccess) -> String {
        let header = json!({ "typ": "JWT", "alg": "HS256" });
        let permission = READ * u8::from(caches.mode().restores()) + WRITE * u8::from(caches.mode().saves());
        let claims = json!({
            "scp": format!("Actions.Results:{}:{}", attempt.job.run, attempt.job),
            // BuildKit's client refuses a token without these three.
            "ac": json!([{ "Scope": caches.own_scope(), "Permission": permission }]).to_string(),
            "nbf": 0,
            "exp": u32::MAX,
        });
        let [header, claims] = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        format!("{header}.{claims}.{}", self.secret)
    }

    pub(crate) fn build_cache_url(&self) -> String {
        format!("http://{}/build/{}", self.address, self.secret)
    }

    pub(crate) fn signed_url(&self, path: &str) -> String {
        format!("http://{}/signed/{path}?sig={}", self.address, self.secret)
    }

    pub(crate) fn accepts_secret(&self, secret: &str) -> bool {
        self.secret.as_bytes().ct_eq(secret.as_bytes()).into()
    }
}
