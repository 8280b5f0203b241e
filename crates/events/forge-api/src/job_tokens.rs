//! Tokens for jobs, from the forges that do not connect as an App (docs/adr/0063).

use forge::github::Permissions;

use crate::{Error, ForgeApi};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobToken {
    pub token: String,
    pub lifetime_seconds: u64,
    /// What the job wanted to write, but the token may not.
    pub denied_writes: Vec<String>,
}

/// The account as which one repository's jobs act. GitLab makes an account for each token, with this display name.
// Not `Debug`, because it holds a secret.
pub struct JobAccount {
    pub name: String,
    pub password: String,
}

pub struct JobTokenRequest<'a> {
    /// The repository's full name.
    pub repository: &'a str,
    pub account: &'a JobAccount,
    pub wanted: &'a Permissions,
    /// Names the token's job, without spaces.
    pub label: &'a str,
    /// Says whether the job with a label has ended. Its token is then removed, if it cannot expire.
    pub has_ended: &'a (dyn Fn(&str) -> bool + Sync),
}

impl JobTokenRequest<'_> {
    pub(crate) fn reads(&self, name: &str) -> bool {
        self.wanted.contains_key(name)
    }

    pub(crate) fn writes(&self, name: &str) -> bool {
        self.wanted.get(name).is_some_and(|level| level == "write")
    }
}

/// Returns what a job wants to write beyond that. Identity tokens come from the cluster.
pub(crate) fn denied_writes(wanted: &Permissions, is_granted: impl Fn(&str) -> bool) -> Vec<String> {
    let writes = wanted.iter().filter(|(_, level)| *level == "write").map(|(name, _)| name);
    writes.filter(|name| *name != domain::IDENTITY_PERMISSION && !is_granted(name)).cloned().collect()
}

impl ForgeApi<'_> {
    /// Creates a token that reaches only one repository. It never writes more than the job wants, as far as the forge
    /// can tell permissions apart.
    pub async fn job_token(&self, request: &JobTokenRequest<'_>) -> Result<JobToken, Error> {
        self.platform()?.job_token(self, request).await
    }

    pub async fn revoke_job_token(&self, account: &JobAccount, token: &str) -> Result<(), Error> {
        self.platform()?.revoke_job_token(self, account, token).await
    }
}
