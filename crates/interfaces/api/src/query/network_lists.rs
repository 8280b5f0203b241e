//! Shows allow-lists, and finds what keeps one from working as its author expects.

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::options::DOCKER;
use cluster_state::{NodeProfile, PoolOffer};
use domain::{HostRule, ListTarget, ListedJobs, Repo, RepoId, Right, StoredList, StoredMode, Subject, names};

use super::Queries;
use crate::dto::network_lists::{NetworkListView, NetworkListsView};
use crate::problem::Problem;

/// A warning names this many things, and counts the others.
const MAX_NAMED: usize = 5;

impl Queries {
    /// Returns the lists above and within a repository or a prefix. They name hosts of the company's network, so a public
    /// repository does not reveal them.
    pub(crate) fn network_lists_view(&self, repos: &str) -> Result<NetworkListsView, Problem> {
        let readable = Vec::from_iter(
            self.repos_within(repos).filter(|(id, _)| self.has_right(Right::Read, Subject::Repo(*id))),
        );
        let mut found = BTreeMap::new();
        if self.has_right(Right::Read, Subject::Cluster) {
            found.extend(self.state.network_lists_over(repos));
            found.extend(
                self.state.network_lists.iter().filter(|(target, _)| names::matches(repos, &target.repos)),
            );
        } else {
            found.extend(
                readable.iter().flat_map(|(_, repo)| self.state.network_lists_over(repo.name.as_str())),
            );
        }
        if found.keys().all(|target| target.repos != repos) {
            self.check_listed_repos(repos)?;
        }
        let named = readable.iter().find(|(_, repo)| repo.name.as_str() == repos);
        Ok(NetworkListsView {
            lists: found.into_iter().map(|(target, list)| NetworkListView::new(target, list)).collect(),
            unguarded_nodes: named.map(|(_, repo)| self.unguarded_nodes(repo)).unwrap_or_default(),
            outsiders_mode: named.map(|(_, repo)| self.state.outsider_list(repo).mode.into()),
        })
    }

    /// Fails unless the text is a prefix, or the name of a repository that the caller may read.
    pub(crate) fn check_listed_repos(&self, repos: &str) -> Result<(), Problem> {
        names::check_patterns(&[repos.to_owned()]).map_err(|why| Problem::invalid("repos", why))?;
        if repos.ends_with('*') {
            return Ok(());
        }
        let id = self.resolve_repo(&repos.parse().map_err(|why| Problem::invalid("repos", why))?)?;
        self.require(Right::Read, Subject::Repo(id))
    }

    /// For administrators only.
    pub(crate) fn network_list(&self, target: &ListTarget) -> Option<&StoredList> {
        self.state.network_lists.get(target).map(|list| &**list)
    }

    /// For administrators only. `added` are the hosts that somebody has just put on the list.
    pub(crate) fn network_list_warnings(
        &self,
        target: &ListTarget,
        added: &BTreeSet<HostRule>,
    ) -> Vec<String> {
        let Some(list) = self.network_list(target) else { return Vec::new() };
        let mut warnings = Vec::from_iter(self.losses_of_narrower_lists(target, list));
        warnings.extend(self.refusals_by_other_lists(target, added));
        let repos = || self.repos_within(&target.repos);
        if let ListedJobs::Environment(name) = &target.jobs
            && repos().all(|(id, _)| self.environment(id, name).is_none())
        {
            warnings.push(format!(
                "no environment {name:?} is registered, so check its spelling with `troupe environment list`"
            ));
        }
        let is_required = list.mode == StoredMode::Block;
        if list.mode >= StoredMode::Warn && !self.can_enforce_lists() {
            let effect = if is_required { "its jobs wait in the queue" } else { "it has no effect" };
            warnings.push(format!(
                "no node can enforce the list, so {effect}; that needs Docker and runner.network_guard"
            ));
        }
        let with_root = repos()
            .filter(|(_, repo)| is_required && target.jobs != ListedJobs::Outsiders && DOCKER.get(repo))
            .map(|(_, repo)| &repo.name);
        warnings.extend(name_some(with_root).map(|names| {
            format!("the jobs of {names} fail under this list, because `--docker true` would let them lift it; use rootless Docker")
        }));
        warnings
    }

    /// People expect a list for a prefix to add to those of its repositories, but it limits them.
    fn losses_of_narrower_lists(&self, target: &ListTarget, list: &StoredList) -> Option<String> {
        if list.mode != StoredMode::Block || target.jobs == ListedJobs::Outsiders {
            return None;
        }
        let mut narrower = self
            .state
            .network_lists
            .iter()
            .filter(|(other, own)| own.mode != StoredMode::Off && is_within(other, target));
        narrower.find_map(|(other, own)| {
            let lost = name_some(own.hosts.iter().filter(|host| !list.covers(host)))?;
            Some(format!(
                "this list limits those below it: {other} loses {lost}. Add those here too, or stop blocking with `troupe network mode`"
            ))
        })
    }

    fn refusals_by_other_lists(&self, target: &ListTarget, added: &BTreeSet<HostRule>) -> Vec<String> {
        let shares_jobs = |other: &ListTarget| {
            let has_same_repos =
                names::matches(&other.repos, &target.repos) || names::matches(&target.repos, &other.repos);
            let has_same_jobs =
                other.jobs == ListedJobs::All || target.jobs == ListedJobs::All || other.jobs == target.jobs;
            has_same_repos && has_same_jobs && other.jobs != ListedJobs::Outsiders
        };
        let others = self
            .state
            .network_lists
            .iter()
            .filter(|(other, list)| list.mode == StoredMode::Block && shares_jobs(other));
        let mut refusals = others.filter_map(|(other, list)| {
            let refused = name_some(added.iter().filter(|host| !list.covers(host)))?;
            let effect = if is_within(other, target) {
                "is narrower, and still keeps its own jobs from"
            } else {
                "also applies, and does not cover"
            };
            Some(format!("the allow-list of {other} {effect} {refused}"))
        });
        let mut warnings = Vec::from_iter(refusals.by_ref().take(MAX_NAMED));
        warnings.extend(
            refusals.next().map(|_| "further lists lack these hosts; see `troupe network show`".to_owned()),
        );
        warnings
    }

    /// Returns the nodes on which the default rule against private addresses would not hold.
    fn unguarded_nodes(&self, repo: &Repo) -> Vec<String> {
        let state = &*self.state;
        if state.outsider_list(repo).mode != StoredMode::Block
            || state.requires_guard_for_outsiders(repo.name.as_str())
        {
            return Vec::new();
        }
        let nodes = state.nodes.iter().filter(|(id, node)| {
            node.capacity.slots > 0 && !NodeProfile::from_state(state, **id, node).enforces_allow_lists()
        });
        nodes.map(|(_, node)| node.name.to_string()).collect()
    }

    fn can_enforce_lists(&self) -> bool {
        let state = &*self.state;
        let mut nodes = state.nodes.iter().filter(|(_, node)| node.capacity.slots > 0);
        let mut pools = state.pools.iter().map(|(_, pool)| PoolOffer::from_state(state, pool));
        nodes.any(|(id, node)| NodeProfile::from_state(state, *id, node).enforces_allow_lists())
            || pools.any(|offer| offer.expected().iter().any(NodeProfile::enforces_allow_lists))
    }

    fn repos_within<'a>(&'a self, repos: &'a str) -> impl Iterator<Item = (RepoId, &'a Repo)> {
        let all = self.state.repos.iter().map(|(id, repo)| (*id, repo));
        all.filter(move |(_, repo)| names::matches(repos, repo.name.as_str()))
    }
}

/// Returns whether every job of `inner` is also one of `outer`.
fn is_within(inner: &ListTarget, outer: &ListTarget) -> bool {
    names::matches(&outer.repos, &inner.repos) && (outer.jobs == ListedJobs::All || outer.jobs == inner.jobs)
}

/// Returns None if there is nothing to name.
fn name_some(mut all: impl Iterator<Item: ToString>) -> Option<String> {
    let named = Vec::from_iter(all.by_ref().take(MAX_NAMED).map(|one| one.to_string())).join(", ");
    match all.count() {
        0 => Some(named).filter(|named| !named.is_empty()),
        more => Some(format!("{named} and {more} more")),
    }
}
