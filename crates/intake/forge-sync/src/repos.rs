//! Enables repositories: gives them the connection's credentials, creates their webhooks and reads their workflows.

use std::collections::BTreeSet;
use std::sync::Arc;

use clock::now;
use cluster_state::ForgeFacts;
use domain::{
    ContactKind, DeliveryId, Event, EventKind, ONLY_TRIGGERS, Refusal, Repo, RepoId, Right, Shadow,
};
use forge_api::ForgeRepo;
use forge_api::actions::OwnActions;
use git::{AccessError, CloneUrl, CredentialCheckError};
use secrets::Purpose;
use sha2::{Digest, Sha256};
use state_machine::{AcceptDelivery, EnableRepo};

use crate::{Connector, Error, Server};

/// A person may wait for the answer, and each try can take as long as a proposal waits for a leader.
const MAX_TRIES_OF_FIRST_LIST: usize = 2;

/// How a repository begins. A shadow applies only to one that is new.
#[derive(Debug, Clone, Copy)]
pub enum Enabling {
    WithForgeRules(Option<Shadow>),
    /// A migration copies the rules of environments itself, before it ends the shadow.
    ForMigration(Shadow),
}

impl Enabling {
    fn shadow(self) -> Option<Shadow> {
        match self {
            Self::WithForgeRules(shadow) => shadow,
            Self::ForMigration(shadow) => Some(shadow),
        }
    }
}

impl Server {
    /// Returns a repository as the connection's own token sees it.
    pub async fn repo(&self, name: &str) -> Result<ForgeRepo, Error> {
        Ok(self.api(&self.token_for(name).await?)?.repo_by_name(name).await?)
    }

    pub async fn organization_repos(&self, organization: &str) -> Result<Vec<ForgeRepo>, Error> {
        Ok(self.api(&self.token_for(organization).await?)?.organization_repos(organization).await?)
    }

    /// Builds the command that enables a repository. Call [`Self::set_up`] once it is applied. Also returns warnings
    /// about its workflows and environments.
    pub async fn enable_command(
        &self,
        repo: &ForgeRepo,
        how: Enabling,
    ) -> Result<(EnableRepo, Vec<String>), Error> {
        if !self.is_app() && repo.right != Some(Right::Admin) {
            let why = format!(
                "the token of the connection {} may not add webhooks to {}; make its account an administrator there",
                self.name, repo.full_name
            );
            return Err(forge_api::Error::Forbidden(why).into());
        }
        let facts = self.facts(repo)?;
        let state = self.connector.state();
        let known = state.repo_to_enable(&self.name, &facts)?;
        let record = known.and_then(|id| state.repos.get(&id));
        let scope = record.map_or(facts.name.as_str(), Repo::sealing_name);
        // Keep the secret of an enabled repository, so that its webhook never stops working.
        let webhook_secret =
            match record.filter(|_| known.is_some_and(|id| state.repo_status(id).link.is_some())) {
                Some(record) => record.webhook_secret.clone(),
                None => {
                    self.connector.seal(scope, Purpose::Webhooks, &hex::encode(rand::random::<[u8; 32]>()))?
                }
            };
        let token = self.token_for_owner(&repo.full_name, Some(repo.owner_id)).await?;
        // Later, a workflow is switched off in the forge because it has moved here.
        let is_new = known.is_none();
        let found = if is_new { self.api(&token)?.disabled_workflows(repo).await } else { Ok(Vec::new()) };
        let (disabled, mut warnings) = match found {
            Ok(paths) => {
                let warning = |path| {
                    format!(
                        "{path} is disabled, as it is in the forge; `troupe workflow enable` switches it on"
                    )
                };
                let warnings = paths.iter().map(warning).collect();
                (paths, warnings)
            }
            Err(error @ (forge_api::Error::Forbidden(_) | forge_api::Error::NotFound(_))) => (
                Vec::new(),
                vec![format!(
                    "all of its workflows run here, also those that are disabled in the forge: {error}"
                )],
            ),
            Err(error) => return Err(error.into()),
        };

        let new_id = RepoId::from_parts(now(), rand::random());
        let id = known.unwrap_or(new_id);
        let environments = match how {
            _ if !self.lacks_forge_rules(id) => None,
            Enabling::ForMigration(_) if is_new => Some(Vec::new()),
            _ => {
                let (commands, notes) = self.missing_rules(id, repo).await?;
                warnings.extend(notes);
                Some(commands)
            }
        };

        let command = EnableRepo {
            environments: environments.into(),
            disabled_workflows: Vec::from_iter(disabled.into_iter().map(Arc::from)).into(),
            shadow: how.shadow().into(),
            id: new_id,
            connection: Arc::clone(&self.name),
            access: self.seal_access(scope, &token)?,
            webhook_secret,
            expected_version: record.map(|record| record.version),
            facts,
        };
        Ok((command, warnings))
    }

    /// Creates the webhook of an enabled repository, and has its workflows read.
    pub async fn set_up(&self, id: RepoId, repo: &ForgeRepo) -> Result<(), Error> {
        if let Err(error) = self.create_webhooks(id, &repo.full_name).await {
            let why = format!("cannot create the webhook: {error}");
            self.connector.report_own_failure(id, ContactKind::Webhook, why).await;
            return Err(error);
        }
        self.read_workflows(id, repo).await?;
        // Whatever is pushed after the answer must count as a change.
        if !self.connector.state().has_seen_all_refs(id)
            && let Err(error) = self.record_first_list(id, repo).await
        {
            tracing::debug!(%error, "cannot list the refs of a new repository; the leader will");
        }
        Ok(())
    }

    /// Proposes the same list again if that fails. A later list would take the pushes in between for old branches.
    async fn record_first_list(&self, id: RepoId, repo: &ForgeRepo) -> Result<(), Error> {
        let before_list = self.connector.state();
        let token = self.token_for(&repo.full_name).await?;
        let (listed, _) = self.list_refs(self.api(&token)?, id, repo).await?;

        let mut tries = 1;
        loop {
            match self.connector.compare(id, &listed, &before_list).await {
                Err(Error::Propose(_) | Error::Refused(_)) if tries < MAX_TRIES_OF_FIRST_LIST => tries += 1,
                compared => return compared.map(drop),
            }
        }
    }

    /// Keeps the forge's own Actions from leaving each commit pending, once a repository reports from here. Returns what
    /// its maintainer should know.
    pub async fn take_over(&self, id: RepoId, repo: &ForgeRepo) -> Option<String> {
        let state = self.connector.state();
        if self.is_app() || state.repo_status(id).shadow.is_some() {
            return None;
        }
        let api = self.api(&self.secrets.token).ok()?;
        let notice = async {
            Ok::<_, forge_api::Error>(match api.own_actions(repo).await? {
                OwnActions::Off => None,
                OwnActions::WithoutRunner => {
                    api.switch_off_own_actions(repo).await?;
                    Some(
                        "switched off the forge's own Actions, whose statuses would stay pending without a runner",
                    )
                }
                OwnActions::Running => Some(
                    "the forge's own Actions run its workflows too; switch them off in the repository's settings there",
                ),
            })
        };
        notice.await.map_or_else(|error| Some(error.to_string()), |notice| notice.map(str::to_owned))
    }

    /// Returns the URL from which a repository is fetched with the connection's token.
    pub async fn clone_url(&self, repo: &ForgeRepo) -> Result<CloneUrl, Error> {
        let token = self.token_for(&repo.full_name).await?;
        let url = CloneUrl::parse(&repo.clone_url).and_then(|url| url.with_token(&token));
        Ok(url.map_err(|error| CredentialCheckError::Access(AccessError::Url(error)))?)
    }

    pub(crate) fn webhook_secret(&self, id: RepoId) -> Result<String, Error> {
        let state = self.connector.state();
        let record = state.repos.get(&id).ok_or_else(|| Error::not_found("repository", id))?;
        self.connector.open(record.sealing_name(), Purpose::Webhooks, &record.webhook_secret)
    }

    /// Tries the token in each listed organisation. Returns what it cannot do there. An App is installed only later,
    /// so it is not tried.
    pub async fn organization_problems(&self) -> Vec<String> {
        if self.is_app() || self.forge().is_none() {
            return Vec::new();
        }
        let mut problems = Vec::new();
        for organization in self.listed_owners() {
            if let Err(error) = self.try_organization(organization).await {
                problems.push(self.explain_error(organization, error).await.to_string());
            }
        }
        problems
    }

    /// Returns a problem for each listed organisation that does not exist. Viewers may read it, so it suggests no name.
    pub(crate) async fn missing_owners(&self) -> Result<Vec<String>, Error> {
        if self.is_app() || self.forge().is_none() {
            return Ok(Vec::new());
        }

        let state = self.connector.state();
        let api = self.api(&self.secrets.token)?;
        let mut problems = Vec::new();
        for owner in self.listed_owners() {
            // A private organisation may be hidden from the token, although its members have signed in.
            let has_members = state.group_ids.iter().any(|((connection, group), _)| {
                *connection == self.name && group.split('/').next() == Some(owner)
            });
            if has_members {
                continue;
            }

            match api.has_owner(owner).await {
                // A token that may not look it up can still serve the connection.
                Ok(true) | Err(forge_api::Error::Forbidden(_)) => {}
                Ok(false) => {
                    problems.push(describe_missing_owner(owner) + "; check --group and --enable-all")
                }
                // Gitea redirects the old name of a renamed organisation.
                Err(forge_api::Error::Invalid(problem)) => problems.push(problem),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(problems)
    }

    /// Replaces an error about an owner that does not exist, and suggests the nearest of the token's organisations.
    pub(crate) async fn explain_error(&self, owner: &str, error: Error) -> Error {
        let Ok(api) = self.api(&self.secrets.token) else { return error };
        let is_not_found = matches!(error, Error::Server(forge_api::Error::NotFound(_)));
        if self.is_app() || !is_not_found || api.has_owner(owner).await.unwrap_or(true) {
            return error;
        }

        let known = api.organizations().await.unwrap_or_default();
        let nearest = workflow::closest_match(known.keys().map(String::as_str), owner);
        let hint = nearest.map(|name| format!(". Did you mean {name:?}?")).unwrap_or_default();
        forge_api::Error::NotFound(describe_missing_owner(owner) + &hint).into()
    }

    /// Returns the organisations and people that the connection's settings name.
    pub(crate) fn listed_owners(&self) -> BTreeSet<&str> {
        let listed = self.settings.groups.iter().chain(&self.settings.enable_all);
        listed.filter_map(|group| group.split('/').next()).collect()
    }

    async fn try_organization(&self, organization: &str) -> Result<(), Error> {
        let repos = self.organization_repos(organization).await?;
        if let Some(repo) = repos.iter().find(|repo| repo.right == Some(Right::Admin)) {
            self.api(&self.secrets.token)?.check_status_token(&repo.full_name).await?;
        }
        Ok(())
    }

    /// Has the triggers of the default branch read, unless the repository is empty.
    pub(crate) async fn read_workflows(&self, id: RepoId, repo: &ForgeRepo) -> Result<(), Error> {
        let token = self.token_for(&repo.full_name).await?;
        let Some(commit) = self.api(&token)?.branch_head(repo, &repo.default_branch).await? else {
            return Ok(());
        };
        self.connector.read_triggers(id, format!("refs/heads/{}", repo.default_branch), commit).await
    }

    pub(crate) fn facts(&self, repo: &ForgeRepo) -> Result<ForgeFacts, Error> {
        let invalid = |error: domain::ParseIdError| Refusal::Invalid {
            field: "repo".to_owned(),
            why: error.to_string(),
        };
        Ok(ForgeFacts {
            id: repo.id,
            owner_id: repo.owner_id,
            name: repo.full_name.parse().map_err(invalid)?,
            clone_url: repo.clone_url.clone(),
            is_public: repo.is_public,
            is_archived: repo.is_archived.into(),
        })
    }
}

impl Connector {
    /// Proposes a delivery that reads the triggers of the default branch, and starts no run.
    pub(crate) async fn read_triggers(
        &self,
        id: RepoId,
        git_ref: String,
        commit: String,
    ) -> Result<(), Error> {
        let command = AcceptDelivery {
            id: DeliveryId::from_parts(now(), rand::random()),
            repo: id,
            key: String::new(),
            digest: Sha256::digest(format!("{ONLY_TRIGGERS} {git_ref} {commit}")).into(),
            event: Event { git_ref, commit, ..Event::new(EventKind::Push) },
            only_path: ONLY_TRIGGERS.to_owned(),
        };
        self.commit(command).await.map(drop)
    }
}

fn describe_missing_owner(owner: &str) -> String {
    format!("the forge has no organisation {owner:?}, or hides it from the connection's token")
}
