//! The values that an attempt's log must mask, and the secrets that its expressions see.

use std::collections::BTreeMap;

use job_context::contexts::TOKEN;
use job_context::job_secrets::{JobSecrets, SecretError};

use super::PASSED_PREFIX;
use crate::inputs::mark_rules::JobToken;
use crate::node::peer::ForgeToken;

pub(super) struct OpenedSecrets {
    /// With the job's token.
    pub(super) of_job: JobSecrets,
    /// The values that could be decrypted, by name.
    pub(super) values: BTreeMap<String, String>,
    pub(super) has_forge_token: bool,
    has_stored_token: bool,
}

impl OpenedSecrets {
    pub(super) fn new(mut of_job: JobSecrets, forge_token: ForgeToken) -> Self {
        let has_forge_token = forge_token.is_some();
        let has_stored_token = of_job.all().contains_key(TOKEN);
        if let Some(token) = forge_token {
            // A stored secret of this name takes precedence.
            of_job.repository.entry(TOKEN.to_owned()).or_insert(token.map_err(SecretError::Token));
        }

        let mut values = BTreeMap::new();
        for (name, value) in of_job.all() {
            values.extend(value.ok().map(|value| (name, value)));
        }
        // Also mask repository secrets that an environment secret of the same name hides: a caller may have passed them on.
        for (name, value) in &of_job.repository {
            if let Ok(value) = value
                && of_job.environment.contains_key(name)
            {
                values.insert(format!("{PASSED_PREFIX}{PASSED_PREFIX}{name}"), value.clone());
            }
        }
        Self { of_job, values, has_forge_token, has_stored_token }
    }

    pub(super) fn token(&self) -> JobToken {
        match self.values.get(TOKEN).cloned() {
            None => JobToken::None,
            Some(token) if self.has_stored_token => JobToken::Stored(token),
            Some(token) => JobToken::Issued(token),
        }
    }
}
