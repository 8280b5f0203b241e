//! Plays the warm-ups that jobs cause. The model hears nothing of their runs, so whatever one reports is a fault.

use std::sync::Arc;

use domain::{
    AttemptId, Delivery, DeliveryId, Fence, JobId, MoveFinding, NewRun, Outcome, RunId, TrustLevel,
    VerifiedFacts,
};
use state_machine::{
    AssignExpansion, AttemptReport, CancelRun, ExpandDelivery, ForgetRuns, Place, Placement, Progress,
    PutCache,
};
use storage::caches::CacheAccess;

use crate::expansion::specs;
use crate::model::{GoodCase, MAIN};
use crate::product;
use crate::world::{NODES, REPO, World};

impl World {
    pub fn play_warm_ups(&mut self) {
        let before = self.state.clone();
        for (id, ()) in before.pending_deliveries.iter() {
            let delivery = before.deliveries.get(id).unwrap();
            let Some(wanted) = delivery.event.warm_up.as_deref() else { continue };
            self.note(format!("  {} is warmed up", delivery.event.git_ref));
            let run = self.expand_warm_up(*id, delivery, &wanted.job);
            if self.state.runs.contains(&run) {
                assert!(!product::counts_for_ref(&self.state, run));
                self.fail_warm_up(JobId { run, index: 0 });
                assert!(self.state.outbox.iter().eq(before.outbox.iter()));
                self.must(ForgetRuns { runs: vec![run] });
            }
            assert!(self.state.commits.iter().eq(before.commits.iter()));
        }
    }

    fn expand_warm_up(&mut self, id: DeliveryId, delivery: &Delivery, job: &str) -> RunId {
        self.must(AssignExpansion { delivery: id, node: NODES[0] });
        let run = RunId(self.new_id());
        let new = NewRun::new(run, "CI", vec![self.job(job)], specs());
        let verified = VerifiedFacts {
            level: TrustLevel::ProtectedRef,
            is_protected: true,
            default_ref: MAIN.to_owned(),
            ..VerifiedFacts::none()
        };
        self.must(ExpandDelivery {
            delivery: id,
            fence: Fence(self.last_index()),
            commit: self.model.repository.head(MAIN).unwrap().hash(),
            git_ref: delivery.event.git_ref.clone(),
            payload: String::new(),
            runs: vec![NewRun { path: delivery.only_path.to_string(), ..new }],
            reason: String::new(),
            triggers: None,
            numbers_from: None,
            merge: None.into(),
            verified: Some(Arc::new(verified)).into(),
            finding: MoveFinding::Filtered.into(),
            summary: None.into(),
        });
        run
    }

    /// Tries to save a cache that no run must restore, and fails, which must not turn `main` red.
    fn fail_warm_up(&mut self, job: JobId) {
        let node = NODES[0];
        if !self.apply(None, Place { placements: vec![Placement { job, number: 1, node }] }) {
            self.apply(None, CancelRun { run: job.run, force: true });
            return;
        }
        let attempt = AttemptId { job, number: 1 };
        let caches = CacheAccess::new(&self.state, REPO, &self.state.runs.get(&job.run).unwrap().event, None);
        if caches.check_save_under_own_key(&self.state, attempt).is_ok() {
            let key = format!("own key of {attempt}");
            let entry = caches.entry(key.clone(), [1; 32], self.new_blob(), node);
            self.must(PutCache { repo: REPO, entry, max_bytes: 1 << 20 });
            self.model.trust.invented_caches.insert(key);
        }

        let fence = self.state.jobs.get(&job).unwrap().fence;
        self.must(AttemptReport { attempt, fence, node, what: Progress::finished(Outcome::Failed, "") });
        self.model.seen.insert(GoodCase::WarmUp);
    }
}
