//! Enables and disables the repositories of a connection, and keeps them in line with the forge.

use std::sync::Arc;

use cluster_state::{ClusterState, ForgeFacts, Inactivity, name_taken};
use domain::limits::MAX_NAME_BYTES;
use domain::replay::{OldRule, Preset};
use domain::{
    Capability, ContactKind, Fence, ForgeAccess, PersonId, Refusal, Reply, Repo, RepoId, RepoLink, Right,
    Sealed, Shadow, SinceFormat, Subject, Timestamp, invalid, not_found, wrong_state,
};
use serde::{Deserialize, Serialize};

use super::{
    ApplyCommand, ApplyContext, ApplyResult, CopyEnvironments, PutEnvironment, PutRepo, changed_meanwhile,
};
use crate::{Authority, SwitchRepo};

/// Registers a repository of a connection with the default settings. A repository that was registered by hand
/// under the same name and source keeps its settings and secrets, if an administrator enables it or it has the
/// forge's id.
///
/// The node that proposes it has asked the forge whether the person administers the repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnableRepo {
    /// Used only if the repository is new.
    pub id: RepoId,
    pub connection: Arc<str>,
    pub facts: ForgeFacts,
    pub webhook_secret: Sealed,
    pub access: ForgeAccess,
    /// The version of the repository for which the secrets were sealed. None if it is new.
    pub expected_version: Option<Fence>,
    /// The paths of the workflows that are switched off in the forge. They stay off if the repository is new.
    pub disabled_workflows: SinceFormat<4, Vec<Arc<str>>>,
    /// Puts a new repository in shadow before it can start a run.
    pub shadow: SinceFormat<4, Option<Shadow>>,
    /// Copies the forge's rules before a job can deploy. With None, the leader copies them later.
    pub environments: SinceFormat<7, Option<Vec<PutEnvironment>>>,
}

impl ApplyCommand for EnableRepo {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Own)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { connection, facts, .. } = self;
        let person = if context.is_by_administrator() { None } else { Some(self.check_person(context)?) };
        let known = context.state.repo_to_enable(connection, facts)?;
        let record = known.and_then(|id| context.state.repos.get(&id));
        if record.map(|repo| repo.version) != self.expected_version {
            return Err(changed_meanwhile(format!("repository {}", facts.name)));
        }
        // The name may have passed to a new repository in the forge, which must not get the old one's secrets.
        let is_by_administrator = context.token.is_some() && person.is_none();
        if record.is_some_and(|repo| repo.trust.forge_id.is_none()) && !is_by_administrator {
            let what = format!("repository {}", facts.name);
            let state = "registered by hand";
            return Err(wrong_state(what, state, "enabling it unless you are an administrator"));
        }
        let key = (Arc::clone(connection), facts.id);
        let is_disabled =
            known.is_some_and(|id| context.state.repo_status(id).inactivity == Some(Inactivity::Disabled));
        if context.token.is_none() && (is_disabled || context.state.linked_repos.get(&key) == Some(&None)) {
            return Err(wrong_state(
                format!("repository {}", facts.name),
                "disabled",
                "enabling it by a rule",
            ));
        }
        let id = known.unwrap_or(self.id);
        let copy =
            (*self.environments).clone().map(|environments| CopyEnvironments { repo: id, environments });
        if let Some(copy) = &copy {
            copy.check(context.state)?;
        }

        if known.is_none() {
            self.registration(context.state.preset()).apply(context)?;
            for path in self.disabled_workflows.iter().filter(|path| path.len() <= MAX_NAME_BYTES) {
                context.state.disabled_workflows.insert((id, Arc::clone(path)), ());
            }
            if let Some(shadow) = *self.shadow {
                context.state.shadow_repos.insert(id, shadow);
            }
            if facts.is_public && !context.state.repo_follows(id, OldRule::IgnoredForgeState) {
                context.state.public_repos.insert(id, ());
            }
        }
        let now = context.state.now;
        let fence = context.fence;
        let old_link = context.state.repo_links.get(&id);
        let pushes_checked_until = old_link.map_or(now, |link| link.pushes_checked_until);
        let forge_id = facts.id;
        let is_public = facts.is_public;
        let link = RepoLink {
            connection: Arc::clone(connection),
            forge_id,
            is_public,
            is_missing: false,
            pushes_checked_until,
            is_archived: facts.is_archived,
            has_forge_rules: old_link.map(|link| link.has_forge_rules).unwrap_or_default(),
        };
        let is_new_link = context.state.repo_links.insert(id, link).is_none();
        context.state.linked_repos.insert(key, Some(id));
        context
            .state
            .repos
            .update(&id, |repo| (repo.webhook_secret, repo.version) = (self.webhook_secret.clone(), fence));
        context.switch_on(id);
        context.follow_forge(id, facts);
        context.replace_access(id, &self.access);
        if is_new_link {
            context.forget_seen_refs(id);
            context.state.connections.update(connection, |connection| connection.repos_version = fence);
            // Prefixes were allowed for the repository's own token. The connection's token can read far more.
            context.state.repos.update(&id, |repo| {
                repo.trust.submodules.get_or_insert_default().retain(|path| !path.ends_with('*'))
            });
        }
        if let Some(copy) = copy {
            copy.apply(context)?;
        }
        if let Some(person) = person {
            context.make_maintainer(person, id);
        }
        Ok(Reply::Repo { id, existed: known.is_some() })
    }
}

impl EnableRepo {
    fn check_person(&self, context: &ApplyContext<'_>) -> Result<PersonId, Refusal> {
        let (id, token) = context.asking_person()?;
        let is_of_connection =
            context.state.people.get(&id).is_some_and(|person| person.connection == self.connection);
        let connection = context.state.connections.get(&self.connection).filter(|_| is_of_connection);
        let is_listed = connection.is_some_and(|one| one.settings.lists_owner_of(self.facts.name.as_str()));
        if !is_listed || token.grant.is_some() {
            return Err(invalid("repository", "only an administrator can enable it"));
        }
        Ok(id)
    }

    fn registration(&self, preset: Preset) -> PutRepo {
        let ForgeFacts { name, clone_url, .. } = self.facts.clone();
        let mut repo = Repo::new(name, clone_url, self.webhook_secret.clone());
        repo.access = self.access.clone();

        // Connections came with release 0.3.
        cluster_state::replay::write_defaults(&mut repo, preset.max(Preset::V0_3));
        PutRepo::from_record(self.id, repo)
    }
}

/// Why a repository does not take the name that it has in the forge.
enum RenameObstacle {
    /// It belongs to another owner, whom the connection does not list.
    MovedAway,
    /// Its owner was renamed.
    OrganizationNotListed,
    NameTaken,
}

fn rename_obstacle(state: &ClusterState, id: RepoId, facts: &ForgeFacts) -> Option<RenameObstacle> {
    let repo = state.repos.get(&id)?;
    let link = state.repo_links.get(&id)?;
    let name = &facts.name;
    let is_listed =
        state.connections.get(&link.connection).is_some_and(|one| one.settings.lists_owner_of(name.as_str()));
    if !is_listed && repo.name.as_str().split('/').next() != name.as_str().split('/').next() {
        let has_same_owner = repo.trust.forge_owner_id == Some(facts.owner_id);
        return Some(if has_same_owner {
            RenameObstacle::OrganizationNotListed
        } else {
            RenameObstacle::MovedAway
        });
    }
    state.repo_names.get(name).is_some_and(|other| *other != id).then_some(RenameObstacle::NameTaken)
}

/// Returns the action under which the audit log records new facts. None if the repository keeps its name, because
/// the leader repeats that update at every check.
pub(crate) fn update_action(state: &ClusterState, id: RepoId, facts: &ForgeFacts) -> Option<&'static str> {
    match rename_obstacle(state, id, facts) {
        None => Some("repo.update"),
        Some(RenameObstacle::MovedAway) => Some("repo.disable"),
        Some(RenameObstacle::OrganizationNotListed | RenameObstacle::NameTaken) => None,
    }
}

/// Switches off a repository that was enabled through a connection. Before release 0.4, removes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DisableRepo {
    pub repo: RepoId,
}

impl ApplyCommand for DisableRepo {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Repo(self.repo))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if !context.state.repo_links.contains(&self.repo) {
            return Err(wrong_state("the repository", "registered by an administrator", "disabling it"));
        }
        if context.has(Capability::InactiveRepos) {
            return SwitchRepo { repo: self.repo, is_enabled: false }.apply(context);
        }
        // Otherwise disabling and enabling it would shed the labels that keep its jobs on certain nodes.
        let has_labels = context.state.repos.get(&self.repo).is_some_and(|repo| !repo.labels.is_empty());
        if has_labels && !context.is_by_administrator() {
            return Err(wrong_state(
                "the repository",
                "given labels",
                "disabling it unless you are an administrator",
            ));
        }
        context.remove_repo(self.repo)
    }
}

/// Brings an enabled repository up to date. Fields that are None stay as they are.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateLinkedRepo {
    pub repo: RepoId,
    pub facts: Option<ForgeFacts>,
    /// True if the forge does not find the repository. That holds until there are facts again.
    pub is_missing: bool,
    /// The connection's current token, sealed for this repository.
    pub access: Option<ForgeAccess>,
    pub pushes_checked_until: Option<Timestamp>,
}

impl ApplyCommand for UpdateLinkedRepo {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let link =
            context.state.repo_links.get(&self.repo).ok_or_else(|| not_found("repository", self.repo))?;
        if let Some(facts) = self.facts.as_ref().filter(|facts| facts.id == link.forge_id) {
            context.update_facts(self.repo, facts);
        }
        if !context.state.repo_links.contains(&self.repo) {
            return Ok(Reply::Done);
        }
        if self.is_missing {
            context.state.repo_links.update(&self.repo, |link| link.is_missing = true);
        }
        if let Some(access) = &self.access {
            context.replace_access(self.repo, access);
        }
        if let Some(until) = self.pushes_checked_until {
            context.state.repo_links.update(&self.repo, |link| link.pushes_checked_until = until);
        }
        Ok(Reply::Done)
    }
}

/// Records which branches the forge protects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetProtectedBranches {
    pub repo: RepoId,
    pub names: Vec<String>,
}

impl ApplyCommand for SetProtectedBranches {
    /// The node that enables a repository reads them first.
    fn authority(&self) -> Authority {
        Authority::Member
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if !context.state.repo_links.contains(&self.repo) {
            return Err(not_found("repository", self.repo));
        }
        context
            .state
            .repos
            .update(&self.repo, |repo| repo.trust.forge_protected_branches = self.names.clone().into());
        Ok(Reply::Done)
    }
}

/// Lets anyone read a repository's runs, logs and artifacts, or stops that.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetPublic {
    pub repo: RepoId,
    pub is_public: bool,
}

impl ApplyCommand for SetPublic {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Repo(self.repo))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if !context.state.repos.contains(&self.repo) {
            return Err(not_found("repository", self.repo));
        }
        if !self.is_public {
            context.state.public_repos.remove(&self.repo);
            return Ok(Reply::Done);
        }
        match context.state.repo_links.get(&self.repo) {
            Some(link) if !link.is_public => {
                Err(wrong_state("the repository", "private in its forge", "publishing its runs"))
            }
            None if !context.is_by_administrator() => Err(wrong_state(
                "the repository",
                "registered by an administrator",
                "publishing its runs unless you are one",
            )),
            _ => {
                context.state.public_repos.insert(self.repo, ());
                Ok(Reply::Done)
            }
        }
    }
}

impl ApplyContext<'_> {
    /// Follows a rename or a transfer, unless the new name is taken or leads out of the connection's organisations.
    /// A name decides which prefix secrets, pools and roles a repository gets.
    fn update_facts(&mut self, id: RepoId, facts: &ForgeFacts) {
        let Some(link) = self.state.repo_links.get(&id) else { return };
        let name = &facts.name;
        let connection = Arc::clone(&link.connection);
        let obstacle = rename_obstacle(self.state, id, facts);
        let fence = self.fence;
        self.state.repo_links.update(&id, |link| link.is_missing = false);
        // Even if it keeps its name here, another repository may take its old address.
        self.state
            .repos
            .update(&id, |repo| (repo.clone_url, repo.version) = (facts.clone_url.clone(), fence));
        let why = match obstacle {
            Some(RenameObstacle::MovedAway) => {
                self.unlink_repo(id);
                if self.has(Capability::InactiveRepos) {
                    self.state.moved_repos.insert(id, (Arc::clone(&connection), facts.id));
                }
                self.state.triggers.remove(&id);
                self.state.repos.update(&id, |repo| repo.access = ForgeAccess::default());
                format!(
                    "it was moved to {name}, outside the organisations of {connection}, so it is no longer built"
                )
            }
            Some(RenameObstacle::OrganizationNotListed) => {
                format!("it is now named {name}; an administrator must add that organisation to {connection}")
            }
            Some(RenameObstacle::NameTaken) => format!("it is now named {name}, but {}", name_taken(name)),
            None => {
                self.follow_forge(id, facts);
                return self.retry_with_new_credentials(id);
            }
        };
        self.follow_visibility(id, facts);
        self.record_contact(id, ContactKind::Fetch, Some(&why));
    }

    fn follow_visibility(&mut self, id: RepoId, facts: &ForgeFacts) {
        self.state.repo_links.update(&id, |link| {
            link.is_public = facts.is_public;
            link.is_archived = facts.is_archived;
        });
        if !facts.is_public {
            self.state.public_repos.remove(&id);
        }
    }

    /// Adopts the forge's name, address and visibility. The name must be free.
    fn follow_forge(&mut self, id: RepoId, facts: &ForgeFacts) {
        let fence = self.fence;
        let before =
            self.state.repos.get(&id).filter(|repo| repo.trust.forge_owner_id == Some(facts.owner_id));
        let name_with_same_owner = before.map(|repo| repo.name.clone());
        self.state.repos.update(&id, |repo| {
            repo.clone_url = facts.clone_url.clone();
            repo.version = fence;
            repo.trust.forge_id = Some(facts.id);
            repo.trust.forge_owner_id = Some(facts.owner_id);
        });
        self.follow_visibility(id, facts);
        let name = self
            .state
            .repos
            .get(&id)
            .map(|repo| &repo.name)
            .filter(|_| self.has(Capability::SettingsFollowRepos));
        let policies = name.map(|name| self.enforced_policies_of(name)).unwrap_or_default();
        let before_rename = self.state.clone();
        self.rename_repo(id, &facts.name);
        if let Some(old) = name_with_same_owner.filter(|_| self.has(Capability::SettingsFollowRepos)) {
            self.follow_owner(&old, &facts.name);
        }
        self.keep_policies(&facts.name, policies);
        self.keep_network_lists(id, &before_rename);

        let is_renamed = before_rename.repos.get(&id).is_some_and(|repo| repo.name != facts.name);
        if is_renamed && self.has(Capability::StatusesFollowRenames) {
            self.retry_with_new_credentials(id);
        }
    }

    fn replace_access(&mut self, id: RepoId, access: &ForgeAccess) {
        self.state.repos.update(&id, |repo| repo.access = access.clone());
        self.retry_with_new_credentials(id);
    }

    /// Gives the role at once, so that the person does not depend on the next renewal.
    fn make_maintainer(&mut self, person: PersonId, repo: RepoId) {
        self.state.people.update(&person, |person| {
            let roles = &mut Arc::make_mut(&mut person.profile).roles;
            roles.retain(|(id, _)| *id != repo);
            roles.insert(roles.partition_point(|(id, _)| *id < repo), (repo, Right::Admin));
        });
    }

    pub(super) fn unlink_repo(&mut self, id: RepoId) {
        self.state.public_repos.remove(&id);
        if let Some(link) = self.state.repo_links.remove(&id) {
            self.forget_seen_refs(id);
            self.state.repos.update(&id, |repo| repo.trust.forge_protected_branches.clear());
            self.state.linked_repos.insert((link.connection, link.forge_id), None);
        }
    }
}
