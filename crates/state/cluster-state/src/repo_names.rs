//! Says where each record names a repository, so that a rename or a removal reaches it.

use domain::{Grant, Policy, Repo, RepoGroup, RepoName, RuleRecord, Token};

use crate::ownership::NamesRepos;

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
