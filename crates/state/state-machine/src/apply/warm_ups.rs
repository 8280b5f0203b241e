//! Asks for warm-ups of base branches, and creates their runs (docs/adr/0090).

use std::sync::Arc;

use cluster_state::WarmUpRequest;
use domain::{
    AttemptId, Condition, Delivery, DeliveryId, Event, JobForm, JobId, KeyTarget, NewJob, NewRun, Outcome,
    Refusal, Requirements, Retry, RunId, WarmUp, WarmUpWork, invalid, shared_str,
};

use super::expansions::ExpandDelivery;
use super::replay::whole_job_title;
use super::runs::RunOrigin;
use super::snapshots::LOWEST_PRIORITY;
use super::{ApplyContext, truncate_reason};
use crate::Effect;

/// After this time, a pull request or branch builds its own snapshot, even if the warm-up has not ended.
const MAX_HOLD_MILLIS: u64 = 15 * 60 * 1000;

impl ApplyContext<'_> {
    /// Accepts a delivery for each warm-up that a finished attempt calls for.
    pub(super) fn request_warm_ups(&mut self, attempt: AttemptId) {
        // Only the logs of releases 0.5 and 0.6 get a request for a whole job.
        for work in [WarmUpWork::Setup, WarmUpWork::Job] {
            let Some(WarmUpRequest { repo, key, event, path }) = self.state.warm_up_request(attempt, work)
            else {
                continue;
            };
            // One entry can cause several warm-ups, which count up in the low bits.
            let mut id = DeliveryId::from_parts(self.state.now, u128::from(self.fence.0) << 16);
            while self.state.deliveries.contains(&id) {
                id = DeliveryId(id.0.wrapping_add(1));
            }
            self.remember_key(key, KeyTarget::Delivery(id), [0; 32]);
            self.put_delivery(id, repo, None, event, &path);
        }
    }

    /// Lets the base's snapshot come first, because `origin` needs none of its own if that one fits. Call it before the run
    /// `builder` is created.
    pub(super) fn hold_for_warm_up(&mut self, builder: RunId, origin: JobId) {
        if self.state.is_warming_up(origin, WarmUpWork::Setup) {
            let until = self.state.now.plus_millis(MAX_HOLD_MILLIS);
            self.state.backoffs.insert(JobId { run: builder, index: 0 }, until);
            self.effects.push(Effect::WakeClock);
        }
    }

    /// Ends the holds whose warm-ups are over.
    pub(super) fn release_snapshot_builders(&mut self) {
        for id in Vec::from_iter(self.state.backoffs.iter().map(|(id, _)| *id)) {
            let origin = self.state.purpose(id.run).snapshot_origin();
            if origin.is_some_and(|origin| !self.state.is_warming_up(origin, WarmUpWork::Setup)) {
                self.state.backoffs.remove(&id);
                self.runs_to_settle.push(id.run);
            }
        }
    }

    /// Ends the delivery of a warm-up with one run, or with the reason why there is none.
    pub(super) fn expand_warm_up(&mut self, report: &ExpandDelivery, delivery: &Delivery, wanted: &WarmUp) {
        let id = report.delivery;
        let reason = match report.runs.first() {
            None => report.reason.clone(),
            Some(NewRun { error: Some(error), .. }) => error.clone(),
            Some(run) => {
                match only_job(run, wanted).and_then(|run| self.create_warm_up(report, delivery, &run)) {
                    Ok(run) => return self.end_delivery(id, delivery, Arc::new([run]), shared_str("")),
                    Err(refusal) => refusal.to_string(),
                }
            }
        };
        self.end_delivery(id, delivery, Arc::new([]), truncate_reason(&format!("no warm-up: {reason}")));
    }

    fn create_warm_up(
        &mut self,
        report: &ExpandDelivery,
        delivery: &Delivery,
        run: &NewRun,
    ) -> Result<RunId, Refusal> {
        if !self.state.has_warm_ups(delivery.repo) {
            return Err(invalid("repository", self.state.warm_up_refusal()));
        }
        self.validate(run)?;
        self.state.check_open_limits(Some(delivery.repo), 1)?;
        let event = Event {
            commit: report.commit.clone(),
            payload: report.payload.clone(),
            merge: report.merge.clone(),
            verified: report.verified.clone(),
            ..(*delivery.event).clone()
        };
        let origin = RunOrigin {
            repo: Some(delivery.repo),
            number: 0,
            delivery: Some(report.delivery),
            rerun_of: None,
            event: Arc::new(event),
            by: None,
        };
        self.create_run(run, origin);
        // The machines of pull requests may be closed to the base, and nobody would notice this job's wait.
        let id = JobId { run: run.id, index: 0 };
        let nodes = Vec::from_iter(self.state.nodes.iter().map(|(node, _)| *node));
        if self
            .state
            .jobs
            .get(&id)
            .is_some_and(|job| job.outcome().is_none() && !self.state.has_host_for(job, &nodes))
        {
            self.end_unplaced(id, Outcome::Skipped, "no node or pool can take this job for the base branch");
        }
        Ok(run.id)
    }
}

/// Reduces the run of the base's workflow to the wanted job, and cuts that job's ties to others.
fn only_job(run: &NewRun, wanted: &WarmUp) -> Result<NewRun, Refusal> {
    let job = run.jobs.iter().find(|job| job.key == wanted.job && job.form == JobForm::Job);
    let job = job.ok_or_else(|| invalid("job", "the base's workflow does not have it"))?;
    if job.environment.is_some() {
        return Err(invalid("job", "it has an environment"));
    }
    let title = match wanted.work {
        WarmUpWork::Setup => format!("Warm-up of the set-up of {:.150}", job.name),
        WarmUpWork::Job => whole_job_title(run, job)?,
    };
    let requirements = job.requirements.as_deref().cloned().unwrap_or_default();
    let job = NewJob {
        needs: Vec::new(),
        group: None,
        condition: Condition::Success,
        survives_cancel: false,
        may_fail: false,
        concurrency: None,
        priority: LOWEST_PRIORITY,
        retry: Retry::only_on_loss(2),
        requirements: Requirements { preemptible: true, ..requirements }.stored(),
        network: run.network_rules_of(job).stored(),
        ..job.clone()
    };
    Ok(NewRun { title, jobs: vec![job], concurrency: None, ..run.clone() })
}
