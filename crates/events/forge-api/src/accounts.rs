//! Asks a forge about the account of a token, and registers applications for signing in.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::request::Call;
use crate::{Account, Error, ForgeApi};

impl ForgeApi<'_> {
    pub async fn account(&self) -> Result<Account, Error> {
        #[derive(Deserialize)]
        struct User {
            id: u64,
            login: Option<String>,
            /// GitLab's name for `login`. Gitea sends both.
            username: Option<String>,
            email: Option<String>,
        }
        let user: User = self.json(Call::get("read the account", "/user")).await?;
        let name = user.login.or(user.username).filter(|name| !name.is_empty());
        let name =
            name.ok_or_else(|| Error::Invalid("cannot read the account: it has no login".to_owned()))?;
        Ok(Account { id: user.id.to_string(), name, mail: user.email })
    }

    /// Returns the account's organizations, and its teams as `organization/team`, in lower case. Each has the id of the
    /// organization. On GitLab these are the full paths and ids of its groups. A GitHub App sees only where it is installed.
    pub async fn organizations(&self) -> Result<BTreeMap<String, u64>, Error> {
        let all = self.platform()?.organizations(self).await?;
        Ok(all.into_iter().map(|(name, id)| (name.to_ascii_lowercase(), id)).collect())
    }

    /// Returns whether the token sees an organization or a user of this name.
    pub async fn has_owner(&self, name: &str) -> Result<bool, Error> {
        self.platform()?.has_owner(self, &format!("look up {name:?}"), name).await
    }

    pub(crate) async fn exists(&self, purpose: &str, path: &str) -> Result<bool, Error> {
        match self.json::<serde::de::IgnoredAny>(Call::get(purpose, path)).await {
            Err(Error::NotFound(_)) => Ok(false),
            found => found.map(|_| true),
        }
    }

    /// Registers an application for signing in, and returns its client id and secret. On GitLab only the
    /// instance's administrators may do this.
    pub async fn create_oauth_application(
        &self,
        name: &str,
        redirect_url: &str,
    ) -> Result<(String, String), Error> {
        #[derive(Deserialize)]
        struct Application {
            #[serde(alias = "application_id")]
            client_id: String,
            #[serde(alias = "secret")]
            client_secret: String,
        }
        let purpose = "create an OAuth application";
        let Some((path, body)) = self.platform()?.oauth_application(name, redirect_url) else {
            return Err(Error::Invalid(format!(
                "cannot {purpose}: {} needs an App instead",
                self.conventions()?.title
            )));
        };
        let created: Application = self.json(Call::post(purpose, path, &body)).await?;
        Ok((created.client_id, created.client_secret))
    }
}
