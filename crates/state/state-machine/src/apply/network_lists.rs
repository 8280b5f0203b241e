//! Changes the allow-lists of hosts, and keeps them in force when a repository is renamed or removed.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{
    HostList, ListChange, ListMode, ListTarget, ListedJobs, MAX_NETWORK_LISTS, NetworkRule,
    NetworkRuleSource, NetworkRules, Reply, RepoId, Right, StoredList, StoredMode, Subject, TrustLevel,
    invalid, names,
};
use serde::{Deserialize, Serialize};

use super::environments::check_name;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Attempts that have begun keep the rules that they began with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeNetworkList {
    pub target: ListTarget,
    pub change: ListChange,
}

impl ApplyCommand for ChangeNetworkList {
    fn authority(&self) -> Authority {
        // The network belongs to the cluster, so a repository's maintainers cannot open it.
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let target = &self.target;
        names::check_patterns(std::slice::from_ref(&target.repos)).map_err(|why| invalid("repos", why))?;
        if let ListedJobs::Environment(name) = &target.jobs {
            check_name("environment", name)?;
        }
        let table = &mut context.state.network_lists;
        let old = table.get(target).map(|list| &**list);
        let new = self.change.apply_to(target, old)?;
        if old.is_none() && table.len() >= MAX_NETWORK_LISTS {
            return Err(invalid(
                "repos",
                format!("there are {MAX_NETWORK_LISTS} allow-lists, which is the limit"),
            ));
        }
        let has_new_mode = old.map(|list| list.mode) != new.as_ref().map(|list| list.mode);
        match new {
            Some(list) => drop(table.insert(target.clone(), Arc::new(list))),
            None => drop(table.remove(target)),
        }
        if has_new_mode {
            context.state.refresh_network_needs(&target.repos);
        }
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Moves the lists of a repository that has another name than in `before`. What it has left behind with its old prefix
    /// narrows its own lists, because whoever may rename or transfer it must not get rid of a list that way.
    pub(super) fn keep_network_lists(&mut self, id: RepoId, before: &ClusterState) {
        let state = &mut *self.state;
        let Some((old, new)) = before.repos.get(&id).zip(state.repos.get(&id).cloned()) else { return };
        if old.name == new.name || before.network_lists.is_empty() {
            return;
        }
        // The repository's own lists go first.
        for (target, list) in before.network_lists_over(old.name.as_str()).into_iter().rev() {
            let present = state.network_lists_over(new.name.as_str());
            let still_applies =
                present.iter().any(|(other, same)| other.jobs == target.jobs && *same == list);
            if target.repos == old.name.as_str() {
                state.network_lists.remove(target);
            } else if still_applies || target.jobs == ListedJobs::Outsiders || list.mode != StoredMode::Block
            {
                continue;
            }
            let own = ListTarget::new(new.name.as_str(), target.jobs.clone());
            let narrowed = state.network_lists.get(&own).map(|own| Arc::new(own.intersect(list)));
            state.network_lists.insert(own, narrowed.unwrap_or_else(|| Arc::clone(list)));
        }
        let mode = before.outsider_list(old).mode;
        if state.outsider_list(&new).mode < mode {
            let own = ListTarget::new(new.name.as_str(), ListedJobs::Outsiders);
            let hosts = state.network_lists.get(&own).map(|list| list.hosts.clone()).unwrap_or_default();
            state.network_lists.insert(own, Arc::new(StoredList { mode, hosts }));
        }
        // The lists of a renamed organisation may now cover further repositories.
        state.refresh_network_needs(names::ANY);
    }

    /// Closes the network for the restricted jobs of a repository that is about to be removed. They go on without the name
    /// that finds their lists, and a copy of all hosts in each job could take gigabytes.
    pub(super) fn leave_network_rules_with_jobs(&mut self, id: RepoId) {
        let before = self.state.clone();
        let Some(repo) = before.repos.get(&id) else { return };
        let closed =
            |source| NetworkRule { source, list: HostList { mode: ListMode::Block, hosts: Vec::new() } };
        let blocks_outsiders = before.outsider_list(repo).mode == StoredMode::Block;
        for (run_id, run) in before.runs_of([id], Bound::Unbounded).filter(|(_, run)| run.open_jobs > 0) {
            for (job_id, job) in before.jobs_of(run_id).filter(|(_, job)| job.outcome().is_none()) {
                let source = if *job.needs_network_guard {
                    NetworkRuleSource::Repo(repo.name.to_string())
                } else if blocks_outsiders && run.event.reach() < TrustLevel::Branch {
                    NetworkRuleSource::PrivateAddresses(repo.name.to_string())
                } else {
                    continue;
                };
                let rules = NetworkRules(vec![closed(source)]).stored();
                self.state.jobs.update(&job_id, |job| Arc::make_mut(&mut job.kind).network = rules);
            }
        }
    }

    /// Ends what was opened to the forks of a repository, so that no later one of that name gets it.
    pub(super) fn end_network_exceptions_of(&mut self, name: &str) {
        let target = ListTarget::new(name, ListedJobs::Outsiders);
        if self.state.network_lists.remove(&target).is_some_and(|list| list.mode == StoredMode::Block) {
            let closed = StoredList { mode: StoredMode::Block, hosts: BTreeSet::new() };
            self.state.network_lists.insert(target, Arc::new(closed));
        }
    }
}
