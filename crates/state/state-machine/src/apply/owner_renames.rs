//! Follows the rename of an organisation with the settings for its name prefix, such as `acme/*`.
//!
//! Its repositories take the new name one by one. Until the last has, the settings hold for both prefixes.

use std::collections::BTreeSet;
use std::hash::Hash;
use std::sync::Arc;

use cluster_state::{PrefixKey, Table};
use domain::{ListTarget, Principal, RepoName, StoredList};

use super::ApplyContext;
use super::groups::forget_unused_group_ids;
use super::policy::refresh_scopes;

struct OwnerRename {
    /// Both end with a slash.
    old: String,
    new: String,
    /// Whether a repository still has the old prefix.
    keeps_old: bool,
}

impl OwnerRename {
    /// Returns None unless the text begins with the old prefix.
    fn renamed(&self, text: &str) -> Option<String> {
        Some(format!("{}{}", self.new, text.strip_prefix(&self.old)?))
    }

    /// Exact names follow their own repository.
    fn renamed_pattern(&self, pattern: &str) -> Option<String> {
        self.renamed(pattern).filter(|_| pattern.ends_with('*'))
    }

    /// For the name of an organisation, or of one of its teams.
    fn renamed_group(&self, group: &str) -> Option<String> {
        let renamed = format!("{group}/").strip_prefix(&self.old.to_lowercase())?.to_owned();
        Some(format!("{}{renamed}", self.new.to_lowercase()).trim_end_matches('/').to_owned())
    }

    fn apply_to_list<T: PartialEq>(&self, list: &mut Vec<T>, renamed: impl Fn(&T) -> Option<T>) {
        let added = Vec::from_iter(list.iter().filter_map(&renamed).filter(|new| !list.contains(new)));
        list.retain(|entry| self.keeps_old || renamed(entry).is_none());
        list.extend(added);
    }

    /// What was set for the new name stays.
    fn apply_to_table<K: Ord + Clone + Hash, V: Clone + Hash>(
        &self,
        table: &mut Table<K, V>,
        renamed: impl Fn(&K, &V) -> Option<(K, V)>,
    ) {
        for (key, value) in table.clone().iter() {
            let Some((new_key, new_value)) = renamed(key, value) else { continue };
            if !table.contains(&new_key) {
                table.insert(new_key, new_value);
            }
            if !self.keeps_old {
                table.remove(key);
            }
        }
    }

    /// A list that was set for the new name must not lift the old one.
    fn apply_to_network_lists(&self, table: &mut Table<ListTarget, Arc<StoredList>>) {
        for (target, list) in table.clone().iter() {
            let Some(repos) = self.renamed_pattern(&target.repos) else { continue };
            let new = ListTarget { repos, jobs: target.jobs.clone() };
            let narrowed =
                table.get(&new).filter(|own| *own != list).map(|own| Arc::new(own.intersect(list)));
            table.insert(new, narrowed.unwrap_or_else(|| Arc::clone(list)));
            if !self.keeps_old {
                table.remove(target);
            }
        }
    }

    fn renamed_key(&self, (prefix, name): &PrefixKey) -> Option<PrefixKey> {
        Some((self.renamed(prefix)?.into(), Arc::clone(name)))
    }
}

impl ApplyContext<'_> {
    /// Call after a repository has got a new name, but has kept the id of its owner.
    pub(super) fn follow_owner(&mut self, old: &RepoName, new: &RepoName) {
        // A subgroup also keeps its id when it moves to another organisation, which must not get this one's settings.
        let owner = |name: &RepoName| {
            name.as_str()
                .rsplit_once('/')
                .filter(|(owner, _)| !owner.contains('/'))
                .map(|(owner, _)| format!("{owner}/"))
        };
        let Some((old_owner, new_owner)) = owner(old).zip(owner(new)).filter(|(old, new)| old != new) else {
            return;
        };
        let state = &mut *self.state;
        let connection = state
            .find_repo(new)
            .and_then(|(id, _)| state.repo_status(id).link)
            .map(|link| link.connection.clone());
        let keeps_old = state.repo_names.iter().any(|(name, _)| name.as_str().starts_with(&old_owner));
        let rename = OwnerRename { old: old_owner, new: new_owner, keeps_old };

        // An enforced policy wins over one that only reports.
        for (repos, _) in state.workflow_policies.clone().iter().filter(|(_, policy)| policy.is_enforced) {
            let new = rename.renamed_pattern(repos).map(Arc::from);
            if let Some(new) =
                new.filter(|new| state.workflow_policies.get(new).is_some_and(|policy| !policy.is_enforced))
            {
                state.workflow_policies.remove(&new);
            }
        }
        rename.apply_to_table(&mut state.workflow_policies, |repos, policy| {
            Some((rename.renamed_pattern(repos)?.into(), Arc::clone(policy)))
        });
        rename.apply_to_network_lists(&mut state.network_lists);
        rename.apply_to_table(&mut state.prefix_variables, |key, value| {
            Some((rename.renamed_key(key)?, Arc::clone(value)))
        });
        rename.apply_to_table(&mut state.prefix_secrets, |key, secret| {
            let mut secret = secret.clone();
            secret.first_prefix.get_or_insert_with(|| Arc::clone(&key.0));
            Some((rename.renamed_key(key)?, secret))
        });
        let of_patterns =
            |list: &mut Vec<String>| rename.apply_to_list(list, |pattern| rename.renamed_pattern(pattern));
        state.update_granted_repos(&of_patterns);
        state.stored_policy.update_all(|policy| {
            let groups = &mut Arc::make_mut(policy).groups;
            // A pattern may be in only one group.
            let taken = BTreeSet::from_iter(groups.values().flat_map(|group| group.repos.clone()));
            for group in groups.values_mut() {
                let is_free = |new: &String| group.repos.contains(new) || !taken.contains(new);
                let mut repos = group.repos.clone();
                rename.apply_to_list(&mut repos, |pattern| rename.renamed_pattern(pattern).filter(is_free));
                group.repos = repos;
            }
        });
        if let Some(own) = connection.filter(|_| !rename.old.eq_ignore_ascii_case(&rename.new)) {
            // Somebody else can take the old name at once, and must get nothing with it.
            let rename = OwnerRename { keeps_old: false, ..rename };
            let renamed = |principal: &Principal| match principal {
                Principal::Group { connection, name } if *connection == own => Some(Principal::Group {
                    connection: Arc::clone(connection),
                    name: rename.renamed_group(name)?,
                }),
                _ => None,
            };
            rename.apply_to_table(&mut state.roles, |(principal, role), grant| {
                Some(((renamed(principal)?, *role), Arc::clone(grant)))
            });
            state
                .environments
                .update_all(|environment| rename.apply_to_list(&mut environment.reviewers, renamed));
            let fence = self.fence;
            state.connections.update(&own, |connection| {
                let settings = Arc::make_mut(&mut connection.settings);
                settings.groups.retain(|group| rename.renamed_group(group).is_none());
                rename.apply_to_list(&mut settings.enable_all, |group| {
                    rename.renamed_group(&group.to_lowercase())
                });
                connection.version = fence;
                connection.repos_version = fence;
            });
            forget_unused_group_ids(state);
        }
        refresh_scopes(state);
        state.refresh_closed_pools();
    }
}
