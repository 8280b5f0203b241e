//! Tries each permission of a connection, and each direction in which it talks to its forge. Changes nothing but a
//! token that it creates and revokes.

use std::collections::BTreeSet;

use cluster_state::options::FAILURE_COMMENT;
use domain::{ContactKind, RepoId, Right};
use forge::github::Permissions;
use forge_api::actions::OwnActions;
use forge_api::{ForgeRepo, github};
use git::{CredentialCheckError, Mirrors};

use crate::{Error, NoToken, Server};

const GITLAB_TOKEN_NOTE: &str =
    "GitLab keeps a bot user for each token for 30 days; a stored secret GITHUB_TOKEN avoids that";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CheckOutcome {
    Passed,
    /// Builds work, but something is slower or missing.
    Warning,
    Failed,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckResult {
    /// What was tried, such as `fetch acme/web`.
    pub name: String,
    pub outcome: CheckOutcome,
    pub detail: String,
}

/// A check that has run: it has passed, or it warns.
type Checked = Result<(CheckOutcome, String), Error>;

fn passed(detail: impl Into<String>) -> Checked {
    Ok((CheckOutcome::Passed, detail.into()))
}

fn warning(detail: impl Into<String>) -> Checked {
    Ok((CheckOutcome::Warning, detail.into()))
}

#[derive(Default)]
struct Results(Vec<CheckResult>);

impl Results {
    fn add(&mut self, name: impl Into<String>, checked: Checked) {
        let (outcome, detail) = checked.unwrap_or_else(|error| (CheckOutcome::Failed, error.to_string()));
        self.0.push(CheckResult { name: name.into(), outcome, detail });
    }

    fn add_plain<T>(&mut self, name: impl Into<String>, result: Result<T, impl Into<Error>>) {
        self.add(name, result.map_err(Into::into).and_then(|_| passed("")));
    }
}

impl Server {
    /// Tries the repository with this name, or else one of each organisation.
    pub async fn check_all(&self, mirrors: &Mirrors, name: Option<&str>) -> Vec<CheckResult> {
        let mut results = Results::default();
        results.add_plain("sign people in", self.provider().check_thoroughly().await);
        if self.forge().is_none() {
            return results.0;
        }
        let credentials = self.check().await;
        let can_call = credentials.is_ok();
        results.add_plain("call the forge", credentials);
        if !can_call {
            return results.0;
        }
        if self.is_app() {
            results.add("events of the App", self.check_app_settings().await);
            results.add("receive webhooks", self.check_app_webhooks().await);
        }
        let named = name.and_then(|name| name.split('/').next());
        for owner in named.map_or_else(|| self.listed_owners(), |owner| BTreeSet::from([owner])) {
            if self.is_app() {
                results.add(format!("permissions in {owner}"), self.check_permissions(owner).await);
            }
            match self.sample(owner, name).await {
                Ok(Some(repo)) => self.check_repo(mirrors, &repo, &mut results).await,
                Ok(None) => {
                    results.add(format!("list {owner}"), warning("the connection sees no repository there"))
                }
                Err(error) => {
                    results.add(
                        format!("find a repository of {owner}"),
                        Err(self.explain_error(owner, error).await),
                    );
                }
            }
        }
        results.0
    }

    fn enabled_id(&self, repo: &ForgeRepo) -> Option<RepoId> {
        self.connector.state().linked_repo(&self.name, repo.id)
    }

    /// Prefers an enabled repository, because more can be tried there.
    async fn sample(&self, owner: &str, name: Option<&str>) -> Result<Option<ForgeRepo>, Error> {
        if let Some(name) = name {
            return self.repo(name).await.map(Some);
        }
        Ok(self
            .organization_repos(owner)
            .await?
            .into_iter()
            .min_by_key(|repo| self.enabled_id(repo).is_none()))
    }

    async fn check_app_settings(&self) -> Checked {
        let settings = self.app()?.settings().await?;
        let accepted = self.app_webhook_url(&self.connector.base_url());
        let is_wanted = |target: &String| {
            [self.app_webhook_url(target), format!("{target}{}", self.app_webhook_path())]
                .contains(&settings.webhook_url)
        };
        match github::missing_events(&settings.events) {
            _ if settings.webhook_url.is_empty() => warning(format!(
                "its webhook is not active; set it to {accepted}, even if GitHub cannot reach that"
            )),
            _ if !self.connector.entrances().iter().any(is_wanted) => {
                warning(format!("its webhook goes to {}, not to {accepted}", settings.webhook_url))
            }
            missing if !missing.is_empty() => {
                warning(format!("subscribe it to {}, if workflows run for them", missing.join(", ")))
            }
            _ => passed(""),
        }
    }

    async fn check_app_webhooks(&self) -> Checked {
        match self.app()?.latest_delivery().await? {
            Some(latest) if latest.has_arrived() => passed("the last one has arrived"),
            Some(_) => warning("the last one has not arrived; Troupe fetches them, which takes some seconds"),
            None => passed("GitHub has sent none yet; those that do not arrive are fetched"),
        }
    }

    async fn check_permissions(&self, owner: &str) -> Checked {
        match github::missing_permissions(&self.app()?.granted_permissions(owner).await?) {
            missing if missing.is_empty() => passed(""),
            missing => warning(format!("the App lacks {}", missing.join(", "))),
        }
    }

    async fn check_repo(&self, mirrors: &Mirrors, repo: &ForgeRepo, results: &mut Results) {
        let name = &repo.full_name;
        let token = match self.token_for(name).await {
            Ok(token) => token,
            Err(error) => return results.add(format!("get a token for {name}"), Err(error)),
        };
        let Ok(api) = self.api(&token) else { return };
        let fetch = async {
            Ok::<_, Error>(
                mirrors
                    .list_remote_refs(self.clone_url(repo).await?)
                    .await
                    .map_err(CredentialCheckError::Git)?,
            )
        };
        results.add_plain(format!("fetch {name}"), Box::pin(fetch).await);
        let lists = async {
            match api.refs(repo).await.and(api.open_pull_requests(repo).await)? {
                Some(_) => passed(""),
                None => warning(
                    "the forge refuses to list its pull requests; that is fine if they are switched off",
                ),
            }
        };
        results.add(format!("list the branches and pull requests of {name}"), lists.await);
        results.add_plain(format!("set statuses on {name}"), api.check_status_token(name).await);
        let id = self.enabled_id(repo);
        results.add(format!("comment on the pull requests of {name}"), self.check_comments(id, name).await);
        results.add(format!("give the jobs of {name} tokens"), self.check_job_token(id).await);
        let settings = async {
            if let Some(first) = api.environments(repo).await?.first() {
                api.environment_values(repo, &first.name).await?;
            }
            api.actions_values(repo).await
        };
        let readable = settings
            .await
            .map_or_else(|error| warning(format!("`troupe migrate` needs this: {error}")), |_| passed(""));
        results.add(format!("read the variables and environments of {name}"), readable);
        if self.is_app() {
            return;
        }
        results.add(format!("receive the webhooks of {name}"), self.check_webhook(id, repo).await);
        if id.is_some() && matches!(api.own_actions(repo).await, Ok(OwnActions::WithoutRunner)) {
            let why = "the forge's own Actions are on and have no runner, so commits stay pending; switch them off there";
            results.add(format!("report alone on {name}"), warning(why));
        }
    }

    async fn check_comments(&self, id: Option<RepoId>, name: &str) -> Checked {
        let token = self.comment_token_for(name).await?;
        let Err(error) = self.api(&token)?.check_comment_token(name).await else { return passed("") };

        let state = self.connector.state();
        let is_needed = id.and_then(|id| state.repos.get(&id)).is_some_and(|repo| FAILURE_COMMENT.get(repo));
        if is_needed {
            Err(error.into())
        } else {
            warning(format!("`--failure-comment` needs this: {error}"))
        }
    }

    async fn check_job_token(&self, id: Option<RepoId>) -> Checked {
        let Some(id) = id else { return warning("not tried, because the repository is not enabled") };
        let wanted = Permissions::from([("contents".to_owned(), "read".to_owned())]);
        match self.connector.job_token(id, "check", &wanted).await {
            Ok(created) => {
                self.connector.revoke_job_token(id, created.token);
                let is_on_gitlab = self.forge() == Some(forge::Forge::GitLab);
                passed(if is_on_gitlab { GITLAB_TOKEN_NOTE } else { "" })
            }
            Err(NoToken::NoSource) => {
                warning("github.token is empty: no App or connection serves the repository")
            }
            Err(NoToken::NotAllowed { why }) => warning(format!("github.token is empty: {why}")),
            Err(NoToken::Later { why, .. } | NoToken::Refused { why }) => Ok((CheckOutcome::Failed, why)),
        }
    }

    /// A forge sends a webhook only for a real event, so this goes by the last one.
    async fn check_webhook(&self, id: Option<RepoId>, repo: &ForgeRepo) -> Checked {
        if repo.right != Some(Right::Admin) {
            return Ok((
                CheckOutcome::Failed,
                "the token's account must administer the repository".to_owned(),
            ));
        }
        let Some(id) = id else { return warning("not tried, because the repository is not enabled") };
        let found = self.api(&self.secrets.token)?.webhook_urls(&repo.full_name).await?;
        let targets = self.connector.webhook_targets();
        if let Some(url) =
            targets.iter().map(|target| self.webhook_url(target, id)).find(|url| !found.contains(url))
        {
            return warning(format!("it has no webhook to {url}; enable it again"));
        }
        let remedy = "Troupe asks the forge for pushes and pull requests instead, but misses other events";
        match self.connector.state().contacts.get(&(id, ContactKind::Webhook)).map(|last| last.error.clone())
        {
            Some(None) => passed("the last one has arrived"),
            Some(Some(why)) => warning(format!("{why}; {remedy}")),
            None => {
                let advice =
                    self.private_address_advice().map(|advice| format!(". If {advice}")).unwrap_or_default();
                warning(format!("none has arrived at {} yet; {remedy}{advice}", targets.join(" or ")))
            }
        }
    }

    /// Says how to make the forge call the cluster, if it refuses private addresses by default. Begins after "if".
    #[must_use]
    pub fn private_address_advice(&self) -> Option<String> {
        let setting = match self.settings.kind {
            domain::ConnectionKind::Gitea | domain::ConnectionKind::Forgejo => {
                "ALLOWED_HOST_LIST in the section [webhook] of app.ini"
            }
            domain::ConnectionKind::GitLab => "the allowlist under Outbound requests in its network settings",
            _ => return None,
        };
        Some(format!("the peers have private addresses, add them to {setting}"))
    }
}
