//! Creates and removes the webhooks of a repository. A GitHub App has one webhook for all its repositories,
//! so there is nothing to do on GitHub.

use serde::Deserialize;

use crate::request::{Call, if_found};
use crate::{Error, ForgeApi};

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

/// What happens to a webhook of the cluster that has a wanted URL already.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExistingWebhooks {
    Keep,
    /// Its secret may be wrong, or the forge may have switched it off.
    Replace,
}

impl ForgeApi<'_> {
    /// Gives a repository the `wanted` webhooks, and removes the others whose URL `is_own` accepts. It removes last, so
    /// that no event is missed. It can be repeated.
    pub async fn put_webhooks(
        &self,
        full_name: &str,
        wanted: &[NewWebhook<'_>],
        is_own: impl Fn(&str) -> bool,
        existing: ExistingWebhooks,
    ) -> Result<(), Error> {
        if self.forge.connects_as_app() {
            return Ok(());
        }
        let purpose = format!("manage the webhooks of {full_name}");
        let list = format!("{}/hooks", self.repo_path(full_name)?);
        let mut surplus = self.hooks(full_name).await?;
        surplus.retain(|hook| hook.url().is_some_and(&is_own));

        // A forge may refuse the address of one peer. That must neither stop the others, nor let their webhooks pile up.
        let mut result = Ok(());
        let mut created = Vec::new();
        for webhook in wanted {
            let found = surplus.iter().position(|hook| hook.url() == Some(webhook.url));
            if let Some(index) = found.filter(|_| existing == ExistingWebhooks::Keep) {
                surplus.remove(index);
            } else if let Some(body) = self.platform()?.new_webhook(webhook) {
                match self.send(Call::post(&format!("create a webhook for {full_name}"), &list, &body)).await
                {
                    Ok(_) => created.push(webhook.url),
                    Err(error) => {
                        surplus.retain(|hook| hook.url() != Some(webhook.url));
                        result = Err(error);
                    }
                }
            }
        }

        // Another peer may be doing the same. Both keep the newest webhook of each URL.
        if !created.is_empty() {
            let is_created = |hook: &Hook| hook.url().is_some_and(|url| created.contains(&url));
            surplus.retain(|hook| !is_created(hook));
            surplus.extend(all_but_newest(self.hooks(full_name).await?.into_iter().filter(is_created)));
        }

        // After a failure, an old address may be the only one that the forge has.
        surplus.retain(|hook| result.is_ok() || wanted.iter().any(|webhook| hook.url() == Some(webhook.url)));
        for hook in surplus {
            if_found(self.send(Call::delete(&purpose, &format!("{list}/{}", hook.id))).await)?;
        }
        result
    }

    pub async fn webhook_urls(&self, full_name: &str) -> Result<Vec<String>, Error> {
        Ok(self.hooks(full_name).await?.iter().filter_map(Hook::url).map(str::to_owned).collect())
    }

    async fn hooks(&self, full_name: &str) -> Result<Vec<Hook>, Error> {
        let purpose = format!("manage the webhooks of {full_name}");
        let list = format!("{}/hooks", self.repo_path(full_name)?);
        self.pages(&purpose, &list).all::<Hook>().await
    }
}

fn all_but_newest(hooks: impl Iterator<Item = Hook>) -> Vec<Hook> {
    let mut hooks = Vec::from_iter(hooks);
    hooks.sort_by_key(|hook| std::cmp::Reverse(hook.id));

    let mut urls = std::collections::HashSet::new();
    hooks.retain(|hook| !urls.insert(hook.url().map(str::to_owned)));
    hooks
}
