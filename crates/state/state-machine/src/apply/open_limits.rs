//! Enforces the limits on open jobs when deliveries create runs. A forge does not resend a webhook, so
//! unapproved runs are cancelled to make room where possible.

use cluster_state::ClusterState;
use domain::{NewRun, Refusal, RepoId, Scope};

use super::ApplyContext;
use super::runs::RunOrigin;

impl ApplyContext<'_> {
    /// Creates the run if it fits within the limits on open jobs. Otherwise fails and changes nothing.
    pub(super) fn create_within_limits(
        &mut self,
        run: &NewRun,
        origin: RunOrigin<'_>,
    ) -> Result<(), Refusal> {
        let repo = origin.repo;
        let Err(refusal) = self.state.check_open_limits(repo, run.jobs.len()) else {
            self.create_run(run, origin);
            return Ok(());
        };
        // The run may skip jobs or cancel an older run, so create it tentatively, count, and roll back if
        // needed.
        let before = self.state.clone();
        let effects = self.effects.len();
        let changes = self.changes.len();
        let touched = self.runs_to_settle.len();
        self.create_run(run, origin);
        if !self.state.unapproved.contains(&run.id) {
            self.displace_unapproved(repo);
        }
        if overfull_scopes(self.state, repo).is_empty() {
            return Ok(());
        }
        *self.state = before;
        self.effects.truncate(effects);
        self.changes.truncate(changes);
        self.runs_to_settle.truncate(touched);
        Err(refusal)
    }

    /// Cancels unapproved runs in scopes that are over their limit, so that forks cannot use up the limit.
    fn displace_unapproved(&mut self, repo: Option<RepoId>) {
        for (id, ()) in self.state.unapproved.clone().iter() {
            let overfull = overfull_scopes(self.state, repo);
            if self
                .state
                .tenant(self.state.repo_of(*id))
                .scopes
                .iter()
                .any(|(scope, _)| overfull.contains(scope))
            {
                self.cancel_jobs(*id, true, "it was not approved, and the limit on open jobs was reached");
                self.runs_to_settle.push(*id);
            }
        }
    }
}

fn overfull_scopes(state: &ClusterState, repo: Option<RepoId>) -> Vec<Scope> {
    let tenant = state.tenant(repo);
    let over = tenant
        .scopes
        .iter()
        .filter(|(scope, it)| it.open_jobs.is_some_and(|max| state.tally.count(scope).open > max));
    over.map(|(scope, _)| scope.clone()).collect()
}
