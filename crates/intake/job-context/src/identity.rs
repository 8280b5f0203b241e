//! Issues the identity tokens of jobs, as an OpenID Connect provider (docs/adr/0045).

use cluster_state::JobView;
use domain::settings::{ISSUER, PUBLIC_URL, Setting};
use domain::{AttemptId, Fence, IdentityKey, Influence, InfluenceCause, Refusal, Reply, Sealed};
use raft_store::replica::{ProposeError, SharedReplica};
use secrets::{CLUSTER_SCOPE, NoKey, OpenError, Purpose, RsaKeyError, SigningKey, Vault};
use serde_json::json;
use state_machine::CreateIdentityKey;
use traced::spawn_blocking;

use crate::contexts::identity_claims;

#[derive(Debug, thiserror::Error)]
pub enum IssueError {
    #[error("cannot give this job an identity token: {0}")]
    Refused(&'static str),
    #[error("{0}")]
    NoIssuer(&'static str),
    #[error("cannot create the first key: {0}")]
    FirstKey(KeyError),
    #[error("the attempt has ended")]
    AttemptEnded,
    #[error("the job or its repository is gone")]
    JobGone,
    #[error("there is no key yet")]
    NoKey,
    #[error("cannot open the signing key: it is {0}. To replace it, run `troupe identity rotate --after 0`")]
    SealedKey(OpenError),
    #[error(transparent)]
    InvalidKey(#[from] RsaKeyError),
    #[error("cannot sign")]
    Signing,
}

/// Why a signing key cannot be created or stored.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error(transparent)]
    Generate(#[from] RsaKeyError),
    #[error(transparent)]
    Seal(#[from] NoKey),
    #[error(transparent)]
    Propose(#[from] ProposeError),
    #[error("{0}")]
    Refused(Refusal),
    #[error(transparent)]
    Panic(#[from] tokio::task::JoinError),
}

/// Clones are cheap.
#[derive(Debug, Clone, Default)]
pub struct Issuer {
    /// This node's `identity.issuer` and `http.public_url`, without a final `/`.
    pub issuer: String,
    pub public_url: String,
    pub vault: Vault,
}

impl Issuer {
    /// # Errors
    /// Says why the cluster issues no tokens.
    pub fn url(&self, state: &JobView) -> Result<String, &'static str> {
        let value = |setting: &Setting<String>, own: &String| {
            Some(state.agreed_setting(setting).unwrap_or_else(|| own.clone())).filter(|url| !url.is_empty())
        };
        let url = value(&ISSUER, &self.issuer).or_else(|| value(&PUBLIC_URL, &self.public_url));
        url.ok_or("neither identity.issuer nor http.public_url is set")
    }

    /// # Errors
    /// Fails if this node has no key for secrets.
    pub async fn new_key(&self) -> Result<IdentityKey, KeyError> {
        let (text, key) = spawn_blocking(SigningKey::generate).await??;
        let private = self.vault.seal(CLUSTER_SCOPE, Purpose::IdentityKey, &text)?;
        let (modulus, exponent) = key.public_numbers();
        Ok(IdentityKey {
            modulus: modulus.into(),
            exponent: exponent.into(),
            private: Sealed(private.into()),
        })
    }

    /// Signs a token for an attempt, as long as it has this fence and has not ended. Creates the first key.
    pub async fn issue(
        &self,
        replica: &SharedReplica,
        attempt: AttemptId,
        fence: Fence,
        audience: Option<String>,
    ) -> Result<String, IssueError> {
        if replica.state().identity_keys.is_empty() {
            self.create_first_key(replica).await.map_err(IssueError::FirstKey)?;
        }
        let state = replica.state();
        let now = clock::now();
        if !state.attempts.get(&attempt).is_some_and(|one| one.fence == fence && one.outcome.is_none()) {
            return Err(IssueError::AttemptEnded);
        }
        // A rule can match any claim, so no token could be sure to differ from that of the untouched job.
        let is_shell = |one: &Influence| matches!(one.cause, InfluenceCause::Shell { .. });
        if state.was_entered(attempt) || state.influences_on(attempt).iter().any(is_shell) {
            return Err(IssueError::Refused(
                "somebody has opened a shell in it, or in a job that it depends on",
            ));
        }
        let issuer = self.url(&state).map_err(IssueError::NoIssuer)?;
        let claims =
            identity_claims::build(&state, attempt, &issuer, audience, now).ok_or(IssueError::JobGone)?;
        let key = state.signing_identity_key(now).ok_or(IssueError::NoKey)?;
        let text = self.vault.open(CLUSTER_SCOPE, Purpose::IdentityKey, &key.private.0);
        let text = text.map_err(IssueError::SealedKey)?;
        // Logs recognise tokens by how this header begins.
        let header = json!({ "alg": "RS256", "typ": "JWT", "kid": secrets::key_name(&key.modulus) });
        let token = SigningKey::parse(&text)?.sign_jwt(&header.to_string(), &claims.to_string());
        token.ok_or(IssueError::Signing)
    }

    async fn create_first_key(&self, replica: &SharedReplica) -> Result<(), KeyError> {
        let command = CreateIdentityKey(self.new_key().await?).into();
        match replica.propose(command).await? {
            Reply::Refused(refusal) => Err(KeyError::Refused(refusal)),
            _ => Ok(replica.current().await?),
        }
    }
}
