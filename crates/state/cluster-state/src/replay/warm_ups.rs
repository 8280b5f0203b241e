//! Decides when releases 0.5 and 0.6 ask for the warm-up of a whole job.

use std::collections::BTreeSet;

use domain::limits::SNAPSHOT_MILLIS;
use domain::{AttemptDetails, Capability, Effects, JobId, JobSpec, MaterialKind, RepoId, Run, TrustLevel};

use crate::ClusterState;
use crate::options::REUSE_SETUP;
use crate::warm_ups::base_of;

/// Running a whole job once more pays only if several first pushes follow.
const MIN_REFS_PER_DAY: usize = 3;

impl ClusterState {
    /// Returns the number of the day for which the work would last. Days count as for the stamps of shortcuts.
    pub(crate) fn whole_job_occasion(
        &self,
        job: JobId,
        run: &Run,
        details: &AttemptDetails,
    ) -> Option<String> {
        if self.release.has(Capability::HiddenWork) {
            return None;
        }

        let repo = run.repo.filter(|_| run.event.trust() == TrustLevel::Branch)?;
        let has_used = |kind| details.materials.of_kind(kind).next().is_some();
        let has_compiled = details.build_cache.stored > details.build_cache.hits;
        let has_built_all_layers = details.layers.has_saved && !details.layers.has_restored;
        // Release 0.5 warms a workflow's own caches too, and all nodes must make the same requests.
        let has_missed_own_cache = !self.release.has(Capability::JobEffects)
            && ![MaterialKind::Cache, MaterialKind::Snapshot].into_iter().any(has_used)
            && self.has_own_compiler_cache(repo, job, run);
        let own = self.jobs.get(&job)?;
        // A warm-up has no secrets, and a job takes nothing that was built with others than its own.
        if [MaterialKind::Credential, MaterialKind::Artifact].into_iter().any(has_used)
            || !(has_compiled || has_built_all_layers || has_missed_own_cache)
            || *own.effects != Effects::None
            || *own.follows_effects
            || self.secrets_for(repo, None).iter().any(|(_, secret)| secret.name == "GITHUB_TOKEN")
        {
            return None;
        }
        let day = self.now.millis_since(self.repos.get(&repo)?.created_at) / SNAPSHOT_MILLIS;
        let events = self.recent_runs_of_workflow(run).map(|other| &other.event);
        let refs: BTreeSet<_> = events.filter(|one| base_of(one).is_some()).map(|one| &one.git_ref).collect();
        // On its first day, nothing shows yet that a repository is quiet.
        (day == 0 || refs.len() >= MIN_REFS_PER_DAY).then(|| day.to_string())
    }

    /// Returns whether a step such as `setup-go` caches a compiler's directory in place of Troupe, and the ref has a cache.
    fn has_own_compiler_cache(&self, repo: RepoId, job: JobId, run: &Run) -> bool {
        let caches_tools =
            |spec: JobSpec| spec.steps.iter().any(|step| !step.action.cached_tools().is_empty());
        self.repos.get(&repo).is_some_and(|repo| REUSE_SETUP.get(repo))
            && self.job_spec(job).ok().flatten().is_some_and(caches_tools)
            && self.caches_of(repo).any(|(_, entry)| entry.scope == run.event.git_ref)
    }
}
