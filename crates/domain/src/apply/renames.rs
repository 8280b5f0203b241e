//! Renames a repository, also in the grants, rules and policy entries that name it exactly. Prefixes apply to
//! the new name as they are.

use std::sync::Arc;

use super::ApplyContext;
use crate::ownership::NamesRepos;
use crate::{Grant, Policy, Repo, RepoGroup, RepoId, RepoName, RuleRecord, Token};

impl ApplyContext<'_> {
    /// Ends what was granted for a repository by its exact name, so that no later one of that name gets it.
    pub(super) fn end_grants_of(&mut self, name: &RepoName) {
        let state = &mut *self.state;
        state.update_granted_repos(&|list| list.retain(|entry| entry != name.as_str()));
        for (key @ (_, role), grant) in state.roles.clone().iter() {
            if role.right_for_repos().is_some() && **grant == Grant::default() {
                state.roles.remove(key);
            }
        }
        state.forget_unused_group_ids();
    }

    /// Removes a repository's exact name from the queue's policy, so that no later one of that name gets its share or image.
    pub(super) fn end_queue_entries_of(&mut self, name: &RepoName) {
        self.state.stored_policy.update_all(|policy| {
            let policy = Arc::make_mut(policy);
            policy.repos.remove(name);
            policy.machines.repos.remove(name);
            policy.groups.retain(|_, group| group.repos != [name.as_str()]);
            policy.groups.values_mut().for_each(|group| group.repos.retain(|entry| entry != name.as_str()));
        });
        self.state.refresh_scopes();
    }

    /// The new name must be free. Cost: O(tokens + roles + rules + repositories).
    pub(super) fn rename_repo(&mut self, id: RepoId, new: &RepoName) {
        let state = &mut *self.state;
        let Some(old) = state.repos.get(&id).map(|repo| repo.name.clone()).filter(|old| old != new) else {
            return;
        };
        state.repo_names.remove(&old);
        state.repo_names.insert(new.clone(), id);
        state.repos.update(&id, |repo| {
            repo.first_name.get_or_insert_with(|| old.clone());
            repo.name = new.clone();
        });
        state.rename_repo_in_values(&old, new);
        // A policy that was set for the new name stays.
        if !state.workflow_policies.contains(&new.as_str().into())
            && let Some(policy) = state.workflow_policies.remove(&old.as_str().into())
        {
            state.workflow_policies.insert(new.as_str().into(), policy);
        }
        state.refresh_scopes();
        if !state.policy().pool_repos.is_empty() {
            state.refresh_closed_pools();
        }
    }
}

impl NamesRepos for Grant {
    fn granted_repos(&mut self) -> Vec<&mut Vec<String>> {
        vec![&mut self.repos]
    }

    fn rename_repo(&mut self, old: &RepoName, new: &RepoName) {
        replace(&mut self.repos, old, new);
    }
}

impl NamesRepos for Token {
    fn granted_repos(&mut self) -> Vec<&mut Vec<String>> {
        self.grant.as_mut().map(NamesRepos::granted_repos).unwrap_or_default()
    }

    fn rename_repo(&mut self, old: &RepoName, new: &RepoName) {
        if let Some(grant) = self.grant.as_mut() {
            grant.rename_repo(old, new);
        }
    }
}

impl NamesRepos for RuleRecord {
    fn granted_repos(&mut self) -> Vec<&mut Vec<String>> {
        Vec::new()
    }

    fn rename_repo(&mut self, old: &RepoName, new: &RepoName) {
        self.rule.repos.iter_mut().filter(|name| *name == old).for_each(|name| *name = new.clone());
    }
}

impl NamesRepos for Repo {
    fn granted_repos(&mut self) -> Vec<&mut Vec<String>> {
        self.trust.action_users.iter_mut().collect()
    }

    fn rename_repo(&mut self, old: &RepoName, new: &RepoName) {
        if let Some(users) = self.trust.action_users.as_mut() {
            replace(users, old, new);
        }
    }
}

impl NamesRepos for Policy {
    fn granted_repos(&mut self) -> Vec<&mut Vec<String>> {
        self.pool_repos.values_mut().collect()
    }

    fn rename_repo(&mut self, old: &RepoName, new: &RepoName) {
        if let Some(allowance) = self.repos.remove(old) {
            self.repos.insert(new.clone(), allowance);
        }
        if let Some(machine) = self.machines.repos.remove(old) {
            self.machines.repos.insert(new.clone(), machine);
        }
        // A name may be in only one group.
        let has_new = |group: &RepoGroup| group.repos.iter().any(|entry| entry == new.as_str());
        let is_grouped = self.groups.values().any(has_new);
        let groups = self.groups.values_mut().filter(|_| !is_grouped).map(|group| &mut group.repos);
        groups.chain(self.pool_repos.values_mut()).for_each(|list| replace(list, old, new));
    }
}

fn replace(list: &mut [String], old: &RepoName, new: &RepoName) {
    list.iter_mut().filter(|entry| *entry == old.as_str()).for_each(|entry| *entry = new.to_string());
}
