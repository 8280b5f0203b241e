//! Keeps the state's [`Tally`] up to date.

use std::collections::BTreeMap;
use std::sync::Arc;

use domain::{Job, RepoId, Scope, Sign, size_of_job};

use super::Tenant;
use crate::{ClusterState, Tally};

impl ClusterState {
    /// Recomputes [`ClusterState::tally`] and the indexes of tokens and runs from the tables. Must be called after
    /// loading a state. Cost: O(runs + tokens).
    pub fn recount(&mut self) {
        let mut open = BTreeMap::<_, u32>::new();
        for (_, run) in self.runs.iter().filter(|(_, run)| run.open_jobs > 0) {
            *open.entry(run.repo).or_default() += u32::from(run.open_jobs);
        }
        self.rebuild_tally(open);
        self.recount_queued();
        self.rebuild_token_index();
        self.rebuild_run_index();
        self.peer_index =
            self.nodes.iter().filter(|(id, _)| !self.is_worker(**id)).map(|(id, _)| (*id, ())).collect();
    }

    /// Rebuilds the counters after a change to the policy, or to which policy entries match a repository.
    /// Cost: O(active jobs).
    pub fn recount_scopes(&mut self) {
        let open = self.tally.scopes.iter().filter_map(|(scope, count)| match scope {
            Scope::Repo(repo) if count.open > 0 => Some((*repo, count.open)),
            _ => None,
        });
        self.rebuild_tally(open.collect());
    }

    fn rebuild_tally(&mut self, open: BTreeMap<Option<RepoId>, u32>) {
        let approved_or_rollback = std::mem::take(&mut self.tally.approved_or_rollback);
        self.tally = Tally { approved_or_rollback, ..Tally::default() };
        for (repo, jobs) in open {
            self.count_open(Sign::Plus, repo, jobs);
        }
        for ((_, id), ()) in self.held.clone().iter() {
            let Some(job) = self.jobs.get(id).cloned() else { continue };
            self.count_active(Sign::Plus, &self.tenant(self.repo_of(id.run)), &job);
            if !self.copying.contains(id) {
                self.tally.count_resources(Sign::Plus, *id, &job);
            }
        }
    }

    pub fn count_open(&mut self, sign: Sign, repo: Option<RepoId>, jobs: u32) {
        if self.tally.tenants.get(&repo).is_none() {
            self.tally.tenants.insert(repo, self.tenant(repo));
        }
        let Tally { tenants, scopes, .. } = &mut self.tally;
        for (scope, _) in tenants.get(&repo).iter().flat_map(|tenant| &tenant.scopes) {
            scopes.upsert(scope, |count| {
                count.open = count.open.saturating_add_signed(sign as i32 * jobs as i32)
            });
        }
    }

    pub fn count_active(&mut self, sign: Sign, tenant: &Tenant, job: &Job) {
        let labels: Vec<_> = self.label_limits(&job.labels).collect();
        for (scope, _) in tenant.scopes.iter().chain(&labels) {
            self.tally.scopes.upsert(scope, |count| {
                count.active = count.active.saturating_add_signed(sign as i32);
                count.size = count.size.saturating_add_signed(sign as i64 * size_of_job(job) as i64);
            });
        }
    }

    /// Returns whether the tally has cached this repository's share and limits, which depend on its name.
    pub fn is_counted(&self, repo: RepoId) -> bool {
        self.tally.tenants.get(&Some(repo)).is_some()
    }

    pub fn tenant(&self, repo: Option<RepoId>) -> Arc<Tenant> {
        if let Some(known) = self.tally.tenants.get(&repo) {
            return Arc::clone(known);
        }
        let group = repo.and_then(|repo| self.policy().group_of(&self.repos.get(&repo)?.name));
        let group = group.map(|(name, _)| Scope::Group(name.clone()));
        let share = group.clone().unwrap_or(Scope::Repo(repo));
        let scopes = [Some(Scope::Repo(repo)), group, Some(Scope::Cluster)].into_iter().flatten();
        let scopes = scopes.map(|scope| (scope.clone(), self.allowance(&scope).limits)).collect();
        Arc::new(Tenant { weight: self.allowance(&share).weight.unwrap_or(1), share, scopes })
    }
}
