//! Creates and removes the webhooks of a repository. A GitHub App has one webhook for all its repositories,
//! so there is nothing to do on GitHub.

use forge::Forge;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::request::{Call, if_found};
use crate::{Error, ForgeApi, ForgeRepo};

/// `issues` and `pull_request` include their comments, labels and reviews. Unknown names are ignored.
const GITEA_EVENTS: [&str; 10] =
    ["push", "create", "delete", "pull_request", "issues", "release", "fork", "wiki", "package", "status"];
/// Confidential issues and comments are left out, because everyone who sees a run sees its event.
const GITLAB_EVENTS: [&str; 8] =
    ["push", "tag_push", "merge_requests", "issues", "note", "releases", "wiki_page", "milestone"];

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

impl ForgeApi<'_> {
    /// Creates a webhook for all events that can start a workflow. First removes those whose URL starts with
    /// `replaces_prefix`, so it can be repeated.
    pub async fn put_webhook(
        &self,
        repo: &ForgeRepo,
        url: &str,
        secret: &str,
        replaces_prefix: &str,
    ) -> Result<(), Error> {
        let body = match self.forge {
            Forge::GitHub => return Ok(()),
            Forge::GitLab => gitlab_hook(url, secret),
            _ => gitea_hook(url, secret),
        };
        self.remove_webhooks(&repo.full_name, replaces_prefix).await?;
        let purpose = format!("create a webhook for {}", repo.full_name);
        let path = format!("{}/hooks", self.repo_path(&repo.full_name)?);
        self.send(Call::post(&purpose, &path, &body)).await.map(drop)
    }

    /// Removes the webhooks whose URL starts with `url_prefix`. An empty prefix matches none.
    pub async fn remove_webhooks(&self, full_name: &str, url_prefix: &str) -> Result<(), Error> {
        if self.forge == Forge::GitHub || url_prefix.is_empty() {
            return Ok(());
        }
        let purpose = format!("manage the webhooks of {full_name}");
        let list = format!("{}/hooks", self.repo_path(full_name)?);
        for hook in self.pages(&purpose, &list).all::<Hook>().await? {
            let url = hook.config.and_then(|config| config.url).or(hook.url);
            if url.is_some_and(|url| url.starts_with(url_prefix)) {
                let path = format!("{list}/{}", hook.id);
                if_found(self.send(Call { method: "DELETE", ..Call::get(&purpose, &path) }).await)?;
            }
        }
        Ok(())
    }
}

fn gitea_hook(url: &str, secret: &str) -> Value {
    let config = json!({ "url": url, "content_type": "json", "secret": secret });
    json!({ "type": "gitea", "active": true, "events": GITEA_EVENTS, "config": config })
}

fn gitlab_hook(url: &str, secret: &str) -> Value {
    let mut hook = json!({ "url": url, "token": secret, "enable_ssl_verification": true });
    for event in GITLAB_EVENTS {
        hook[format!("{event}_events")] = true.into();
    }
    hook
}
