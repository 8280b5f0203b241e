//! Registers, changes and removes repositories.

use std::collections::BTreeMap;

use cluster_state::{Owner, options};
use domain::{
    Capability, CheckSettings, CloneCredential, Fence, ForgeAccess, Labels, Release, Reply, Repo, RepoId,
    RepoName, Right, RootlessDocker, Sealed, SinceFormat, Subject, TrustSettings, invalid, is_same_source,
    limits, not_found, wrong_state,
};
use serde::{Deserialize, Serialize};

use super::policy::refresh_scopes;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Registers a repository, or changes the one with this name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutRepo {
    /// Used only if the repository is new, or if its clone URL now points to a different repository.
    pub id: RepoId,
    pub name: RepoName,
    pub clone_url: String,
    /// HMAC key of the webhooks.
    pub webhook_secret: Sealed,
    /// Added to the labels of each job.
    pub labels: Labels,
    /// Credentials for the forge and the git server.
    pub access: ForgeAccess,
    /// If true, runs of pull requests from forks wait for an approval.
    pub approve_forks: bool,
    /// If true, each job of the repository gets a Docker engine of its own, and can become root on its node.
    pub docker: SinceFormat<2, bool>,
    /// If true, other repositories may use this repository's actions and workflows.
    pub shares_actions: SinceFormat<2, bool>,
    /// If true, badges can be read without a token.
    pub public_badges: SinceFormat<2, bool>,
    pub checks: SinceFormat<3, CheckSettings>,
    pub trust: SinceFormat<3, TrustSettings>,
    /// If true, a changed clone URL is treated as a rename, so the repository keeps its id and its data.
    pub renamed: SinceFormat<3, bool>,
    pub reuses_setup: SinceFormat<3, bool>,
    /// None follows the default.
    pub rootless_docker: SinceFormat<4, Option<RootlessDocker>>,
    pub poll_seconds: SinceFormat<4, u32>,
    pub retries_flaky: SinceFormat<5, bool>,
    pub cancels_replaced: SinceFormat<5, bool>,
    /// For optimistic locking: the version of the record from which unchanged fields were copied. The command
    /// is refused if the repository has changed since. None skips the check.
    pub expected_version: Option<Fence>,
    /// See [`Repo::options`].
    pub options: SinceFormat<6, BTreeMap<String, String>>,
}

impl PutRepo {
    /// Creates the command with default values for all other settings.
    #[must_use]
    pub fn new(id: RepoId, name: RepoName, clone_url: String, webhook_secret: Sealed) -> Self {
        Self::from_record(id, Repo::new(name, clone_url, webhook_secret))
    }

    /// Creates the command that stores the settings of a record.
    #[must_use]
    pub fn from_record(id: RepoId, repo: Repo) -> Self {
        Self {
            id,
            name: repo.name,
            clone_url: repo.clone_url,
            webhook_secret: repo.webhook_secret,
            labels: repo.labels,
            access: repo.access,
            approve_forks: repo.approve_forks,
            docker: repo.docker,
            shares_actions: repo.shares_actions,
            public_badges: repo.public_badges,
            checks: repo.checks,
            trust: repo.trust,
            reuses_setup: repo.reuses_setup,
            poll_seconds: repo.poll_seconds,
            retries_flaky: repo.retries_flaky,
            cancels_replaced: repo.cancels_replaced,
            options: repo.options,
            rootless_docker: repo.chosen_rootless_docker,
            renamed: false.into(),
            expected_version: None,
        }
    }
}

impl ApplyCommand for PutRepo {
    const ADDS_WORK: bool = true;

    fn since(&self) -> Release {
        options::release_of_keys(self.options.keys())
    }

    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let known = context.state.find_repo(&self.name).map(|(_, known)| known);
        // Record an existing repository's preset too, because a new list of submodules would change the guess.
        let preset = known.map_or(context.state.preset(), Repo::preset);
        let repo = Repo {
            name: self.name.clone(),
            clone_url: self.clone_url.clone(),
            webhook_secret: self.webhook_secret.clone(),
            access: self.access.clone(),
            approve_forks: self.approve_forks,
            labels: self.labels.clone(),
            next_number: 1,
            created_at: context.state.now,
            version: context.fence,
            docker: self.docker,
            shares_actions: self.shares_actions,
            public_badges: self.public_badges,
            checks: self.checks,
            trust: self.trust.clone(),
            reuses_setup: self.reuses_setup,
            first_name: known.and_then(|known| known.first_name.0.clone()).into(),
            recorded_defaults: context.has(Capability::Presets).then_some(preset).into(),
            chosen_rootless_docker: self.rootless_docker,
            poll_seconds: self.poll_seconds,
            retries_flaky: self.retries_flaky,
            cancels_replaced: self.cancels_replaced,
            options: self.options.clone(),
            kept_release: known
                .map_or_else(
                    || context.state.recorded_kept_release.get(&()).copied(),
                    |known| *known.kept_release,
                )
                .into(),
        };
        context.put_repo(self.id, repo, self.expected_version, *self.renamed)
    }
}

/// Changes the options that grant nothing, so that a repository's maintainers may choose them. None keeps a value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetRepoOptions {
    pub repo: RepoId,
    pub reuses_setup: Option<bool>,
    pub retries_flaky: Option<bool>,
    pub cancels_replaced: Option<bool>,
    /// All other options, as [`options::encode`] gives them.
    pub others: SinceFormat<6, BTreeMap<String, Option<String>>>,
}

impl SetRepoOptions {
    /// Takes the options as [`options::encode`] gives them.
    #[must_use]
    pub fn new(repo: RepoId, mut entries: BTreeMap<String, Option<String>>) -> Self {
        // Nodes of release 0.5 know these three options only as fields.
        let mut take = |key: &str| entries.remove(key).flatten().map(|entry| entry == "true");
        Self {
            repo,
            reuses_setup: take("reuse_setup"),
            retries_flaky: take("retry_flaky"),
            cancels_replaced: take("cancel_replaced"),
            others: entries.into(),
        }
    }
}

impl ApplyCommand for SetRepoOptions {
    fn since(&self) -> Release {
        options::release_of_keys(self.others.keys())
    }

    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Repo(self.repo))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let version = context.fence;
        let updated = context.state.repos.update(&self.repo, |repo| {
            *repo.reuses_setup = self.reuses_setup.unwrap_or(*repo.reuses_setup);
            *repo.retries_flaky = self.retries_flaky.unwrap_or(*repo.retries_flaky);
            *repo.cancels_replaced = self.cancels_replaced.unwrap_or(*repo.cancels_replaced);
            for (key, entry) in self.others.iter() {
                options::store(repo, key, entry.as_deref());
            }
            repo.version = version;
        });
        updated.map(|()| Reply::Done).ok_or_else(|| not_found("repository", self.repo))
    }
}

/// Removes a repository. Its runs stay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveRepo {
    pub id: RepoId,
}

impl ApplyCommand for RemoveRepo {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let name = context.state.repos.get(&self.id).map(|repo| repo.name.clone());
        context.remove_repo(self.id)?;
        if let Some(name) = name.filter(|_| context.has(Capability::SettingsFollowRepos)) {
            context.end_queue_entries_of(&name);
        }
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Registers a repository, or changes the one with this name. If `over` is set, the repository must still
    /// have that version.
    pub(super) fn put_repo(
        &mut self,
        id: RepoId,
        new: Repo,
        over: Option<Fence>,
        renamed: bool,
    ) -> ApplyResult {
        if new.clone_url.is_empty() || new.clone_url.len() > 2048 {
            return Err(invalid("clone_url", "1 to 2048 bytes are allowed"));
        }
        let clone = match &new.access.clone {
            CloneCredential::Nobody => None,
            CloneCredential::Token(sealed) | CloneCredential::Key(sealed) => {
                Some(("clone credential", sealed))
            }
        };
        let status = new.access.status.as_ref().map(|status| ("status token", &status.token));
        for (field, sealed) in
            [("webhook_secret", &new.webhook_secret)].into_iter().chain(clone).chain(status)
        {
            if !(1..=limits::MAX_SEALED_BYTES).contains(&sealed.0.len()) {
                let why = format!(
                    "{} bytes when sealed, 1 to {} are allowed",
                    sealed.0.len(),
                    limits::MAX_SEALED_BYTES
                );
                return Err(invalid(field, why));
            }
        }
        new.trust.check().map_err(|(field, why)| invalid(field, why))?;
        let existing = self.state.repo_names.get(&new.name).copied();
        let target = existing.unwrap_or(id);
        if existing.is_none() && self.state.repos.contains(&id) {
            return Err(invalid("id", "belongs to another repository"));
        }
        let before = self.state.repos.get(&target);
        if over.is_some() && before.map(|repo| repo.version) != over {
            let what = format!("repository {}", new.name);
            return Err(wrong_state(
                what,
                "not any more what it was",
                "keeping what was left out; ask again",
            ));
        }
        let next_number = before.map_or(new.next_number, |repo| repo.next_number);
        let created_at = before.map_or(new.created_at, |repo| repo.created_at);
        let moved = !renamed && before.is_some_and(|repo| !is_same_source(&repo.clone_url, &new.clone_url));
        if moved && self.has(Capability::RepoReplacement) {
            return self.replace_repo(target, id, new);
        }
        if moved && self.has(Capability::SecretsBoundToSource) {
            // Otherwise anyone who can push to the new source could read the secrets.
            self.remove_all_secrets(target);
        }
        if *new.poll_seconds == 0 && self.state.repo_status(target).link.is_none() {
            self.forget_seen_refs(target);
        }
        // Clear the forge's last refusal, because this update may have corrected the token or the URL.
        self.state.refused_statuses.remove(&target);
        self.state.repo_names.insert(new.name.clone(), target);
        self.state.repos.insert(target, Repo { next_number, created_at, ..new });
        if existing.is_none() && self.state.is_counted(target) {
            self.state.recount_scopes();
            self.state.refresh_network_needs(domain::names::ANY);
        }
        self.retry_with_new_credentials(target);
        Ok(Reply::Repo { id: target, existed: existing.is_some() })
    }

    /// Replaces a repository whose clone URL points to a different source. With its new id, it cannot reach
    /// the old mirrors, caches, volumes and runs.
    fn replace_repo(&mut self, old: RepoId, id: RepoId, new: Repo) -> ApplyResult {
        if id != old && self.state.repos.contains(&id) {
            return Err(invalid("id", "belongs to another repository"));
        }
        // Keep the environments, so that deployments still require their reviews. Their rules grant nothing,
        // so this is safe.
        let environments: Vec<_> = self.state.environments_of(old).cloned().collect();
        self.remove_repo(old)?;
        self.put_repo(id, new, None, false)?;
        for environment in environments {
            self.state
                .environments
                .insert(cluster_state::environment_key(id, &environment.name), environment);
        }
        Ok(Reply::Repo { id, existed: true })
    }

    pub(super) fn remove_repo(&mut self, id: RepoId) -> ApplyResult {
        self.leave_network_rules_with_jobs(id);
        let repo = self.state.repos.remove(&id).ok_or_else(|| not_found("repository", id))?;
        self.end_network_exceptions_of(repo.name.as_str());
        refresh_scopes(self.state);
        self.cancel_unreviewed(id);
        if self.has(Capability::RulesOutlastRepos) {
            for environment in Vec::from_iter(self.state.environments_of(id).cloned()) {
                self.fail_jobs_of_environment(id, &environment.name);
            }
        }
        self.state.repo_names.remove(&repo.name);
        self.forget_pending_deliveries(id);
        self.forget_rules(id);
        if self.has(Capability::SettingsFollowRepos) {
            self.end_grants_of(&repo.name);
        }
        self.unlink_repo(id);
        self.remove_caches(id, "", "")?;
        self.state.remove_records_of(Owner::Repo(id));
        Ok(Reply::Done)
    }
}
