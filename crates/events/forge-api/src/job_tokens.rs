//! Tokens for jobs, from the forges that do not connect as an App (docs/adr/0063).

use crate::{Error, ForgeApi, JobAccount, JobToken, JobTokenRequest};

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
