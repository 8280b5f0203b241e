//! Asks a forge about the account of a token, and registers applications for signing in.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::request::{Call, if_permitted};
use crate::{Account, Error, ForgeApi};

const APPLICATION_NAME: &str = "Troupe";

/// An OAuth application that the token's account has registered.
#[derive(Debug, Deserialize)]
pub struct OAuthApplication {
    id: u64,
    name: String,
    client_id: String,
    #[serde(default)]
    skip_secondary_authorization: bool,
    pub redirect_uris: Vec<String>,
}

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
        redirect_urls: &[String],
    ) -> Result<(String, String), Error> {
        #[derive(Deserialize)]
        struct Application {
            #[serde(alias = "application_id")]
            client_id: String,
            #[serde(alias = "secret")]
            client_secret: String,
        }
        let purpose = "create an OAuth application";
        let Some((path, body)) = self.platform()?.oauth_application(APPLICATION_NAME, redirect_urls) else {
            return Err(Error::Invalid(format!(
                "cannot {purpose}: {} needs an App instead",
                self.conventions()?.title
            )));
        };
        let created: Application = self.json(Call::post(purpose, path, &body)).await?;
        Ok((created.client_id, created.client_secret))
    }

    /// Finds an application that [`Self::create_oauth_application`] may have made. None if the forge cannot change it.
    pub async fn own_oauth_application(&self, client_id: &str) -> Result<Option<OAuthApplication>, Error> {
        let platform = self.platform()?;
        let found =
            platform.oauth_application(APPLICATION_NAME, &[]).filter(|_| platform.edits_applications());
        let Some((path, _)) = found else { return Ok(None) };

        let all: Vec<OAuthApplication> =
            if_permitted(self.pages("list the OAuth applications", path).all().await)?;
        Ok(all.into_iter().find(|one| one.client_id == client_id && one.name == APPLICATION_NAME))
    }

    /// Replaces an application's redirect URLs. Returns its new secret: the old one stops working.
    pub async fn change_oauth_application(
        &self,
        application: &OAuthApplication,
        redirect_urls: &[String],
    ) -> Result<String, Error> {
        #[derive(Deserialize)]
        struct Changed {
            client_secret: String,
        }
        let purpose = "change the OAuth application";
        let request = self.platform()?.oauth_application(APPLICATION_NAME, redirect_urls);
        let (list, mut body) = request.ok_or_else(|| Error::Invalid(format!("cannot {purpose}")))?;
        body["skip_secondary_authorization"] = application.skip_secondary_authorization.into();

        let path = format!("{list}/{}", application.id);
        let changed: Changed =
            self.json(Call { method: "PATCH", ..Call::post(purpose, &path, &body) }).await?;
        Ok(changed.client_secret)
    }
}
