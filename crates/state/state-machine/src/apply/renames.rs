//! Renames a repository, also in the grants, rules and policy entries that name it exactly. Prefixes apply to
//! the new name as they are.

use std::sync::Arc;

use domain::{Grant, RepoId, RepoName};

use super::ApplyContext;
use super::groups::forget_unused_group_ids;
use super::policy::refresh_scopes;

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
        forget_unused_group_ids(state);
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
        refresh_scopes(self.state);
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
        refresh_scopes(state);
        if !state.policy().pool_repos.is_empty() {
            state.refresh_closed_pools();
        }
    }
}
