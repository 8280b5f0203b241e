//! Finds the rules for a job's connections, and marks the jobs that only a node with a network guard may take.

use std::collections::BTreeSet;
use std::iter::successors;
use std::sync::Arc;

use domain::replay::OldRule;
use domain::{
    JobDefinition, JobId, ListTarget, ListedJobs, NetworkRule, NetworkRuleSource, NetworkRules, Repo, RunId,
    StoredList, StoredMode, TrustLevel, names,
};

use crate::{ClusterState, JobView};

impl JobView {
    /// Returns every rule that holds for an attempt of the job that starts now.
    #[must_use]
    pub fn network_rules(&self, id: JobId) -> NetworkRules {
        let Some(job) = self.jobs().get(&id) else { return NetworkRules::default() };
        let of_workflows = self.inherited_network_rules(id.run, job).cloned();
        self.stored_network_rules(id.run, job).chain(of_workflows).collect()
    }

    /// Returns the rules that come from administrators and from the rule against private addresses.
    fn stored_network_rules(&self, run: RunId, job: &JobDefinition) -> impl Iterator<Item = NetworkRule> {
        let lists = self.allow_lists_of_job(run, job).into_iter();
        let rules = lists.filter_map(|(target, list)| {
            Some(NetworkRule { source: target.source(), list: list.in_force()? })
        });
        rules.chain(self.repo_of_outsider(run).and_then(|repo| {
            let source = NetworkRuleSource::PrivateAddresses(repo.name.to_string());
            Some(NetworkRule { source, list: self.outsider_list(repo).in_force()? })
        }))
    }

    /// Returns the rules in the records of the job and of the groups around it, so a called workflow has its caller's.
    pub fn inherited_network_rules<'a>(
        &'a self,
        run: RunId,
        job: &'a JobDefinition,
    ) -> impl Iterator<Item = &'a NetworkRule> {
        let chain = successors(Some(job), move |job| {
            Some(&*self.jobs().get(&JobId { run, index: job.group? })?.kind)
        });
        chain.flat_map(JobDefinition::own_network_rules)
    }

    /// Returns the lists that cover a repository or a whole prefix, the widest first. Ad hoc jobs have the empty name, which
    /// only `*` covers. Cost: one lookup for each character.
    #[must_use]
    pub fn network_lists_over(&self, repos: &str) -> Vec<(&ListTarget, &Arc<StoredList>)> {
        let mut found = Vec::new();
        if self.network_lists().is_empty() {
            return found;
        }
        let name = repos.trim_end_matches('*');
        let prefixes = (0..=name.len()).filter_map(|end| Some(format!("{}*", name.get(..end)?)));
        for pattern in prefixes.chain((name == repos).then(|| name.to_owned())) {
            let from_first = self.network_lists().range(ListTarget::new(&pattern, ListedJobs::All)..);
            found.extend(from_first.take_while(|(target, _)| target.repos == pattern));
        }
        found
    }

    /// Returns the lists of which each must allow a connection of these jobs, in whatever mode they are.
    #[must_use]
    pub fn allow_lists(
        &self,
        repos: &str,
        environment: Option<&str>,
    ) -> Vec<(&ListTarget, &Arc<StoredList>)> {
        let own = environment.map(ListedJobs::environment);
        let mut lists = self.network_lists_over(repos);
        lists.retain(|(target, _)| target.jobs == ListedJobs::All || Some(&target.jobs) == own.as_ref());
        lists
    }

    /// Returns the rule against private addresses. Exceptions add up, and the narrowest list with a mode decides.
    #[must_use]
    pub fn outsider_list(&self, repo: &Repo) -> StoredList {
        self.outsider_list_over(repo.name.as_str(), !repo.preset().follows(OldRule::OutsidersReachPrivate))
    }

    /// Like [`Self::outsider_list`], for a name or a prefix that need not have a repository.
    pub(crate) fn outsider_list_over(&self, repos: &str, blocks_by_default: bool) -> StoredList {
        let mut mode = if blocks_by_default { StoredMode::Block } else { StoredMode::Off };
        let mut hosts = BTreeSet::new();
        let lists = self.network_lists_over(repos).into_iter();
        for (_, list) in lists.filter(|(target, _)| target.jobs == ListedJobs::Outsiders) {
            hosts.extend(list.hosts.iter().cloned());
            if list.mode != StoredMode::Inherit {
                mode = list.mode;
            }
        }
        StoredList { mode, hosts }
    }

    /// Returns whether an administrator has made the rule against private addresses block, and not only the default. A fork
    /// must then be unable to escape it by asking for a node without a guard.
    #[must_use]
    pub fn requires_guard_for_outsiders(&self, repos: &str) -> bool {
        let mut lists = self.network_lists_over(repos).into_iter();
        let deciding = lists
            .rfind(|(target, list)| target.jobs == ListedJobs::Outsiders && list.mode != StoredMode::Inherit);
        deciding.is_some_and(|(_, list)| list.mode == StoredMode::Block)
    }

    fn repo_of_outsider(&self, id: RunId) -> Option<&Repo> {
        let run = self.runs().get(&id).filter(|run| run.event.reach() < TrustLevel::Branch)?;
        self.repos().get(&run.repo?)
    }

    pub(crate) fn needs_network_guard(&self, run: RunId, job: &JobDefinition) -> bool {
        let is_required =
            |rule: &NetworkRule| rule.list.mode == domain::ListMode::Block && !rule.allows_public();
        self.inherited_network_rules(run, job).any(is_required)
            || self
                .repo_of_outsider(run)
                .is_some_and(|repo| self.requires_guard_for_outsiders(repo.name.as_str()))
            || self.allow_lists_of_job(run, job).iter().any(|(_, list)| list.mode == StoredMode::Block)
    }

    fn allow_lists_of_job(&self, run: RunId, job: &JobDefinition) -> Vec<(&ListTarget, &Arc<StoredList>)> {
        if self.network_lists().is_empty() {
            return Vec::new();
        }
        self.allow_lists(self.listed_name_of(run), job.environment.as_deref())
    }

    /// Returns the name by which `network_lists_over` finds the lists of a run.
    #[must_use]
    pub fn listed_name_of(&self, run: RunId) -> &str {
        let repo = self.runs().get(&run).and_then(|run| self.repos().get(&run.repo?));
        repo.map_or("", |repo| repo.name.as_str())
    }
}

impl ClusterState {
    /// Applies changed lists to the jobs of these repositories that may still be placed.
    pub fn refresh_network_needs(&mut self, repos: &str) {
        let before = self.clone();
        let open = before.runs.iter().filter(|(_, run)| run.open_jobs > 0).map(|(id, _)| *id);
        for run in open.filter(|run| names::matches(repos, before.listed_name_of(*run))) {
            for (id, job) in before.jobs_of(run).filter(|(_, job)| job.outcome().is_none()) {
                let is_needed = before.needs_network_guard(run, job);
                if *job.needs_network_guard != is_needed {
                    self.jobs
                        .update(&id, |job| *Arc::make_mut(&mut job.kind).needs_network_guard = is_needed);
                    self.reservations.remove(&id);
                }
            }
        }
    }
}
