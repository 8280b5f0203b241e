//! Turns the rules of a forge's environments into Troupe's. A rule that cannot be copied becomes stricter.

use std::sync::Arc;

use cluster_state::{ClusterState, environment_key};
use domain::limits::MAX_LIST_ENTRIES;
use domain::{Capability, Principal, RepoId, check_refs};
use forge_api::ForgeRepo;
use forge_api::actions::{ForgeEnvironment, RefRule, Reviewer};
use state_machine::{CopyEnvironments, PutEnvironment};

use crate::{Error, Server};

/// Ends the name of a group that stands for a reviewer who is not known here. No forge has such a group.
const NOT_SIGNED_IN: &str = " (has not signed in)";

/// Builds the commands for the environments of one repository, and collects what its maintainer should know.
pub struct RuleCopier {
    state: Arc<ClusterState>,
    connection: Arc<str>,
    /// The repository's owner in the forge.
    owner: String,
    id: RepoId,
    pub warnings: Vec<String>,
}

impl Server {
    /// For a repository that is not enabled, `id` is any that the state lacks.
    #[must_use]
    pub fn rule_copier(&self, id: RepoId, repo: &ForgeRepo) -> RuleCopier {
        RuleCopier {
            state: self.connector.state(),
            connection: Arc::clone(&self.name),
            owner: repo.full_name.split('/').next().unwrap_or_default().to_owned(),
            id,
            warnings: Vec::new(),
        }
    }

    /// Returns whether the forge may have rules that the repository has yet to get. Only an App's forge has any.
    pub(crate) fn lacks_forge_rules(&self, id: RepoId) -> bool {
        let state = self.connector.state();
        self.is_app()
            && state.release.has(Capability::ForgeEnvironments)
            && !state.repo_links.get(&id).is_some_and(|link| *link.has_forge_rules)
    }

    /// Returns the commands for the environments that have rules only in the forge, and their warnings.
    pub(crate) async fn missing_rules(
        &self,
        id: RepoId,
        repo: &ForgeRepo,
    ) -> Result<(Vec<PutEnvironment>, Vec<String>), Error> {
        let token = self.token_for_owner(&repo.full_name, Some(repo.owner_id)).await?;
        let mut sources = self.api(&token)?.environments(repo).await.map_err(name_remedy)?;

        let mut copier = self.rule_copier(id, repo);
        sources.retain(|source| source.has_rules() && !copier.state.has_environment_rules(id, &source.name));
        let commands = sources.iter().map(|source| copier.copy(source)).collect();
        Ok((commands, copier.warnings))
    }

    /// Copies the rules for a repository that a release before 0.7 has enabled.
    pub(crate) async fn copy_rules_once(&self, id: RepoId, repo: &ForgeRepo) -> Result<(), Error> {
        if !self.lacks_forge_rules(id) {
            return Ok(());
        }

        let (environments, warnings) = self.missing_rules(id, repo).await?;
        self.connector.commit(CopyEnvironments { repo: id, environments }).await?;
        for warning in warnings {
            tracing::warn!(repository = repo.full_name, "{warning}");
        }
        Ok(())
    }
}

fn name_remedy(error: forge_api::Error) -> forge_api::Error {
    match error {
        forge_api::Error::Forbidden(why) => forge_api::Error::Forbidden(format!(
            "let the App read Actions, so that deployments keep their rules from the forge: {why}"
        )),
        other => other,
    }
}

impl RuleCopier {
    /// Returns the command that gives an environment all its rules from the forge.
    pub fn copy(&mut self, source: &ForgeEnvironment) -> PutEnvironment {
        let name = &source.name;
        self.warn_of_unknown_reviewers(source);
        if source.has_custom_rules {
            self.warnings.push(format!(
                "an App decides about environment {name} in the forge; here it needs an approval instead"
            ));
        }

        let reviewers = source.reviewers.iter().flatten().map(|one| self.principal(one)).collect();
        PutEnvironment {
            repo: self.id,
            name: name.clone(),
            approval: source.needs_approval(),
            prevent_self_review: Some(source.prevents_self_review).into(),
            refs: Some(self.refs(source)).into(),
            wait_seconds: Some(source.wait_minutes.saturating_mul(60)).into(),
            reviewers: Some(reviewers).into(),
        }
    }

    /// Returns the command that names the reviewers who have signed in since an environment was copied, if any have.
    pub fn update_reviewers(&mut self, source: &ForgeEnvironment) -> Option<PutEnvironment> {
        let name = &source.name;
        self.warn_of_unknown_reviewers(source);
        let known = self.state.environments.get(&environment_key(self.id, name))?;
        let updated = Vec::from_iter(known.reviewers.iter().map(|one| self.identify(one, source)));

        if updated == *known.reviewers {
            if source.needs_approval() && !known.approval {
                self.warnings.push(format!(
                    "environment {name} needs a review in the forge, but none here; its rules here stay"
                ));
            }
            return None;
        }
        Some(PutEnvironment {
            repo: self.id,
            name: name.clone(),
            approval: known.approval,
            prevent_self_review: None.into(),
            refs: None.into(),
            wait_seconds: None.into(),
            reviewers: Some(updated).into(),
        })
    }

    /// Replaces the stand-in for a reviewer who has signed in.
    fn identify(&self, known: &Principal, source: &ForgeEnvironment) -> Principal {
        let is_meant = |reviewer: &&Reviewer| match reviewer {
            Reviewer::User { login, .. } => unknown_login(known) == Some(&login.to_lowercase()),
            Reviewer::Team { .. } => false,
        };
        let user = source.reviewers.iter().flatten().find(is_meant);
        user.map_or_else(|| known.clone(), |user| self.principal(user))
    }

    fn warn_of_unknown_reviewers(&mut self, source: &ForgeEnvironment) {
        for reviewer in source.reviewers.iter().flatten() {
            if let Some(login) = unknown_login(&self.principal(reviewer)) {
                self.warnings.push(format!(
                    "{login} can review for {} only after signing in; run `troupe migrate --apply` then",
                    source.name
                ));
            }
        }
    }

    fn refs(&mut self, source: &ForgeEnvironment) -> Vec<String> {
        let listed = match &source.refs {
            RefRule::Any => return Vec::new(),
            // As on GitHub, all may deploy while none is protected.
            RefRule::ProtectedBranches(branches) if branches.is_empty() => return Vec::new(),
            RefRule::ProtectedBranches(branches) => {
                self.warnings.push(format!(
                    "environment {} lists the branches that are protected now; add later ones yourself",
                    source.name
                ));
                branches
            }
            RefRule::Listed(patterns) => patterns,
        };
        let (mut kept, mut others): (Vec<_>, Vec<_>) = listed.iter().partition(|pattern| can_copy(pattern));
        others.extend(kept.split_off(kept.len().min(MAX_LIST_ENTRIES)));
        for pattern in others {
            self.warnings.push(format!(
                "cannot copy the pattern {pattern} of environment {}; add its refs yourself",
                source.name
            ));
        }
        // GitHub's `**` is a `*` unless a `/` follows it.
        let kept = kept.into_iter().map(|pattern| {
            Vec::from_iter(pattern.split("**/").map(|part| part.replace("**", "*"))).join("**/")
        });
        // An empty list would allow all refs.
        Some(Vec::from_iter(kept))
            .filter(|kept| !kept.is_empty())
            .unwrap_or_else(|| vec!["**".to_owned(), "!**".to_owned()])
    }

    /// An empty list of reviewers would let every developer approve, so an unknown one keeps a place in it.
    fn principal(&self, reviewer: &Reviewer) -> Principal {
        let group = |name: String| Principal::Group {
            connection: Arc::clone(&self.connection),
            name: name.to_lowercase(),
        };
        match reviewer {
            Reviewer::Team { slug } => group(format!("{}/{slug}", self.owner)),
            Reviewer::User { id, login } => {
                let mut people = self.state.people.iter();
                let person = people.find(|(_, person)| {
                    person.connection == self.connection && *person.subject == id.to_string()
                });
                person.map_or_else(
                    || group(format!("{login}{NOT_SIGNED_IN}")),
                    |(id, _)| Principal::Person(*id),
                )
            }
        }
    }
}

fn can_copy(pattern: &String) -> bool {
    !pattern.contains(['?', '[', '\\', ',', '^']) && check_refs(std::slice::from_ref(pattern)).is_ok()
}

fn unknown_login(reviewer: &Principal) -> Option<&str> {
    if let Principal::Group { name, .. } = reviewer { name.strip_suffix(NOT_SIGNED_IN) } else { None }
}
