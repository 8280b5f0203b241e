//! Creates and removes the webhooks of a repository. A GitHub App has one webhook for all its repositories,
//! so there is nothing to do on GitHub.

use serde::Deserialize;

use crate::request::{Call, if_found};
use crate::{Error, ForgeApi, ForgeRepo};

#[derive(Deserialize)]
struct Hook {
    id: u64,
    /// On GitLab.
    url: Option<String>,
    /// On Gitea.
    config: Option<HookConfig>,
}

#[derive(Deserialize)]
struct HookConfig {
    url: Option<String>,
}

impl Hook {
    fn url(&self) -> Option<&str> {
        self.config.as_ref().and_then(|config| config.url.as_deref()).or(self.url.as_deref())
    }
}

pub struct NewWebhook<'a> {
    pub url: &'a str,
    pub secret: &'a str,
    /// Whether the forge must trust the certificate at `url`. Only GitLab sets that for each webhook.
    pub checks_certificate: bool,
}

fn without_scheme(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, rest)| rest)
}

impl ForgeApi<'_> {
    /// Creates a webhook for all events that can start a workflow. First removes those whose URL starts with
    /// `replaces_prefix`, so it can be repeated.
    pub async fn put_webhook(
        &self,
        repo: &ForgeRepo,
        webhook: &NewWebhook<'_>,
        replaces_prefix: &str,
    ) -> Result<(), Error> {
        let Some(body) = self.platform()?.new_webhook(webhook) else { return Ok(()) };
        self.remove_webhooks(&repo.full_name, replaces_prefix).await?;
        let purpose = format!("create a webhook for {}", repo.full_name);
        let path = format!("{}/hooks", self.repo_path(&repo.full_name)?);
        self.send(Call::post(&purpose, &path, &body)).await.map(drop)
    }

    /// Returns whether the repository has a webhook with this URL.
    pub async fn has_webhook(&self, full_name: &str, url: &str) -> Result<bool, Error> {
        let purpose = format!("list the webhooks of {full_name}");
        let list = format!("{}/hooks", self.repo_path(full_name)?);
        Ok(self.pages(&purpose, &list).all::<Hook>().await?.iter().any(|hook| hook.url() == Some(url)))
    }

    /// Removes the webhooks whose URL starts with `url_prefix`, with either scheme. An empty prefix matches none.
    pub async fn remove_webhooks(&self, full_name: &str, url_prefix: &str) -> Result<(), Error> {
        if self.forge.connects_as_app() || url_prefix.is_empty() {
            return Ok(());
        }
        let purpose = format!("manage the webhooks of {full_name}");
        let list = format!("{}/hooks", self.repo_path(full_name)?);
        for hook in self.pages(&purpose, &list).all::<Hook>().await? {
            if hook.url().is_some_and(|url| without_scheme(url).starts_with(without_scheme(url_prefix))) {
                let path = format!("{list}/{}", hook.id);
                if_found(self.send(Call::delete(&purpose, &path)).await)?;
            }
        }
        Ok(())
    }
}
