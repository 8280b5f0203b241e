//! Runs the jobs of a finished run again, as a new run.

use std::sync::Arc;

use cluster_state::{RerunAction, RerunScope};
use domain::{
    Capability, Condition, Job, JobForm, JobId, KeyTarget, NewJob, NewRun, QueueHints, Refusal, Reply,
    RerunOptions, Right, Rollback, RunId, SinceFormat, SpecBytes, Subject, invalid, limits,
};
use serde::{Deserialize, Serialize};

use super::runs::{RerunSource, RunOrigin};
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Runs all or some jobs of a finished run again, as a new run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartRerun {
    /// Id of the new run.
    pub id: RunId,
    /// The run to repeat.
    pub of: RunId,
    /// The jobs to run again, with all that depend on them. None runs all jobs again.
    pub scope: Option<RerunScope>,
    pub options: RerunOptions,
    pub sender: String,
    /// Whether somebody pressed the button of a check in the forge, which shows it only to people who may push.
    pub is_from_forge: bool,
    /// `Idempotency-Key`, scoped by the token's id. Empty if there is none.
    pub key: String,
}

impl ApplyCommand for StartRerun {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        // The node that received the forge's webhook has verified its signature.
        if self.is_from_forge {
            Authority::Member
        } else {
            Authority::Person(Right::Submit, Subject::Run(self.of))
        }
    }

    fn target_if_repeatable(&self) -> Option<KeyTarget> {
        (!self.key.is_empty()).then_some(KeyTarget::Run(self.id))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        self.start(context, RerunKind::Plain)
    }
}

/// Runs a finished run again, with the jobs that its workflow gives today.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RereadRun {
    pub rerun: StartRerun,
    /// Has the id of `rerun`.
    pub run: Box<NewRun>,
}

impl ApplyCommand for RereadRun {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        self.rerun.authority()
    }

    fn target_if_repeatable(&self) -> Option<KeyTarget> {
        self.rerun.target_if_repeatable()
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        self.rerun.start(context, RerunKind::Reread(&self.run))
    }
}

#[derive(Clone, Copy)]
pub(super) enum RerunKind<'a> {
    Plain,
    /// Holds the reason.
    Rollback(&'a str),
    Reread(&'a NewRun),
}

impl StartRerun {
    fn start(&self, context: &mut ApplyContext<'_>, kind: RerunKind<'_>) -> ApplyResult {
        if self
            .options
            .debug_seconds
            .is_some_and(|seconds| !(1..=limits::MAX_KEEP_SECONDS).contains(&seconds))
        {
            let most = limits::MAX_KEEP_SECONDS;
            return Err(invalid("keep_seconds", format!("expected 1 to {most} ({} hours)", most / 3600)));
        }
        let reply = context.rerun_once(self, kind)?;
        if let Reply::Run { id, duplicate: false, .. } = reply {
            context.state.set_rerun_options(id, self.options);
        }
        Ok(reply)
    }
}

/// What a rerun really repeats, which may be another run than the request names.
struct Origin {
    run: RunId,
    /// None if all jobs run again.
    actions: Option<Vec<RerunAction>>,
    rollback: Option<Arc<Rollback>>,
}

impl ApplyContext<'_> {
    /// Reruns a run, at most once per idempotency key.
    pub(super) fn rerun_once(&mut self, request: &StartRerun, kind: RerunKind<'_>) -> ApplyResult {
        let StartRerun { id, of, scope, ref key, .. } = *request;
        if key.is_empty() {
            return self.start_rerun(request, kind);
        }
        if key.len() > limits::MAX_KEY_BYTES {
            let why = format!("{} bytes, the limit is {}", key.len(), limits::MAX_KEY_BYTES);
            return Err(invalid("Idempotency-Key", why));
        }
        let mut digest = [0; 32];
        // Identify the request by the original run. A numeric run id resolves to the latest rerun, so a
        // retried request arrives with a different `of`.
        let has_number = self.state.runs.get(&of).is_some_and(|run| *run.has_github_id_and_paths);
        let first = self.state.first_runs.get(&of).filter(|_| has_number).map_or(of, |first| first.id);
        digest[..16].copy_from_slice(&first.0.to_be_bytes());
        let chosen = match scope {
            None => 0,
            Some(RerunScope::Failed) => 1,
            Some(RerunScope::Job(index)) => 2 + u32::from(index),
        };
        digest[16..20].copy_from_slice(&chosen.to_be_bytes());
        digest[20] = u8::from(matches!(kind, RerunKind::Rollback(_)));
        let stored: Arc<str> = format!("rerun:{key}").into();
        if let Some(reply) = self.find_run_by_key(&stored, key, digest)? {
            return Ok(reply);
        }
        let made = self.start_rerun(request, kind)?;
        self.remember_key(stored, KeyTarget::Run(id), digest);
        Ok(made)
    }

    fn start_rerun(&mut self, request: &StartRerun, kind: RerunKind<'_>) -> ApplyResult {
        match kind {
            RerunKind::Plain => self.rerun(request, None),
            RerunKind::Rollback(reason) => self.rerun(request, Some(reason)),
            RerunKind::Reread(run) => self.rerun_as(request, run),
        }
    }

    fn rerun_as(&mut self, request: &StartRerun, run: &NewRun) -> ApplyResult {
        let StartRerun { id, of, ref sender, .. } = *request;
        let (repo, old) = self.state.check_rereadable(of)?;
        let old = old.clone();
        self.state.check_may_release(of, self.token)?;

        let has_twin = id.numeric().is_some_and(|number| self.state.find_by_numeric_id(number).is_some());
        if self.state.runs.contains(&id) || has_twin {
            return Err(Refusal::AlreadyDone { what: format!("making the run {id}") });
        }
        if run.id != id || *run.path != *old.path {
            return Err(invalid("run", "expected the id of the rerun, and the same workflow"));
        }
        self.validate(run)?;
        self.state.check_open_limits(Some(repo), run.jobs.len())?;

        // A run without jobs has no build number that the new one could share.
        if old.jobs > 0 {
            self.link_to_first_run(id, of, None);
        }
        let number = self.take_number(Some(repo));
        let source =
            RerunSource { run: of, sender, declared: run.jobs.len() as u16, jobs: &[], rollback: None };
        let origin = RunOrigin {
            repo: Some(repo),
            number,
            delivery: old.delivery,
            rerun_of: Some(source),
            event: Arc::clone(&old.event),
            by: self.token,
        };
        self.create_run(run, origin);
        Ok(Reply::Run { id, number, duplicate: false })
    }

    fn rerun(&mut self, request: &StartRerun, rollback_reason: Option<&str>) -> ApplyResult {
        let StartRerun { id, scope, ref sender, .. } = *request;
        let Origin { run: of, actions, rollback } = self.origin_of_rerun(request, rollback_reason)?;
        let old = self.state.check_rerunnable(of)?.clone();
        self.state.check_may_release(of, self.token)?;
        let actions = actions.unwrap_or_else(|| vec![RerunAction::Fresh; usize::from(old.declared)]);
        if self.state.runs.contains(&id) {
            return Err(Refusal::AlreadyDone { what: format!("making the run {id}") });
        }
        let repo = old.repo.filter(|repo| self.state.repos.contains(repo));
        let kept = self.state.jobs_of(of).map(|(id, _)| id).zip(actions);
        let kept: Vec<_> = kept.filter(|(_, action)| *action != RerunAction::Dropped).collect();
        self.state.check_open_limits(
            repo,
            kept.iter().filter(|(_, action)| *action != RerunAction::Reused).count(),
        )?;
        let (jobs, specs) = self.copy_job_definitions(&kept);
        if scope.is_some() || *old.has_github_id_and_paths {
            self.link_to_first_run(id, of, scope);
        }
        let run = NewRun {
            id,
            name: old.name.to_string(),
            title: old.title.to_string(),
            path: old.path.to_string(),
            jobs,
            specs,
            concurrency: old.concurrency.as_deref().cloned(),
            error: None,
            warnings: self.warnings_of(of).into(),
            actions: self.state.actions.get(&of).map(|all| all.to_vec()).unwrap_or_default().into(),
            hints: self.hints_for_rerun(of).into(),
        };
        let number = self.take_number(repo);
        let repeats =
            RerunSource { run: of, sender, declared: old.declared, jobs: &kept, rollback: rollback.as_ref() };
        let rerun_of = Some(repeats);
        let event = Arc::clone(&old.event);
        self.create_run(
            &run,
            RunOrigin { repo, number, delivery: old.delivery, rerun_of, event, by: self.token },
        );
        Ok(Reply::Run { id, number, duplicate: false })
    }

    fn origin_of_rerun(
        &self,
        request: &StartRerun,
        rollback_reason: Option<&str>,
    ) -> Result<Origin, Refusal> {
        let named = request.of;
        let Some(scope) = request.scope else {
            return Ok(Origin { run: named, actions: None, rollback: None });
        };

        let deployment = match (scope, rollback_reason) {
            (RerunScope::Job(index), Some(_)) => Some(JobId { run: named, index }),
            _ if self.state.rollback_of(named).is_some() => None,
            _ => self.state.implied_rollback(named, scope),
        };
        if let Some(job) = deployment {
            let plan = self.state.plan_rollback(job, rollback_reason.unwrap_or_default())?;
            return Ok(Origin {
                run: named,
                actions: Some(plan.actions),
                rollback: Some(Arc::new(plan.rollback)),
            });
        }

        // The partial rerun of a rollback is another try of it.
        let (run, scope) = self.state.on_newest_run(named, scope)?;
        let rollback = self.state.runs.get(&run).and_then(|run| run.rollback.0.clone());
        Ok(Origin { run, actions: Some(self.state.plan_rerun(run, scope)?), rollback })
    }

    /// Copies the jobs' definitions and specifications for a new run, and renumbers their `needs` and `group`
    /// indices.
    fn copy_job_definitions(&self, kept: &[(JobId, RerunAction)]) -> (Vec<NewJob>, Vec<SpecBytes>) {
        let mut jobs = Vec::new();
        let mut specs = Vec::<SpecBytes>::new();
        let place = |old: u16| kept.partition_point(|(id, _)| id.index < old) as u16;
        for &(id, action) in kept {
            let Some(job) = self.state.jobs.get(&id) else { continue };
            let undecided = self.state.once_undecided.get(&id).filter(|_| action == RerunAction::Fresh);
            let was = undecided.map(|(spec, _)| spec);
            let Some(spec) = was.or_else(|| self.state.specs.get(&id)) else { continue };
            let known = specs.iter().position(|other| other == spec);
            let spec = known.unwrap_or_else(|| {
                specs.push(spec.clone());
                specs.len() - 1
            });
            let contexts = undecided.map(|(_, contexts)| contexts).or_else(|| self.state.contexts.get(&id));
            jobs.push(NewJob {
                key: job.key.to_string(),
                name: job.name.to_string(),
                needs: job.needs.iter().copied().map(place).collect(),
                group: job.group.map(place),
                form: if undecided.is_some() { JobForm::Undecided } else { job.form },
                condition: job.condition,
                survives_cancel: job.survives_cancel,
                // A job that cannot be decided has failed, whatever it said when it was last decided.
                may_fail: job.may_fail && !(undecided.is_some() && self.has(Capability::SeparateDeployments)),
                concurrency: job.concurrency.as_deref().cloned(),
                labels: job.asked_labels().clone(),
                resources: job.resources,
                priority: job.priority,
                retry: job.retry,
                spread: job.spread,
                requirements: job.requirements.clone(),
                image: job.image.clone(),
                is_unsized: job.sizing.is_unsized.into(),
                path_seconds: 0.into(),
                network: job.network.clone(),
                effects: job.effects,
                has_empty_environment: job.has_empty_environment,
                environment: job.environment.as_deref().map(ToOwned::to_owned),
                contexts: contexts.map_or_else(String::new, ToString::to_string),
                spec: spec as u16,
                skipped: self.skip_reason(id, job),
            });
        }
        (jobs, specs)
    }

    fn hints_for_rerun(&self, of: RunId) -> Option<Arc<QueueHints>> {
        let old = QueueHints::clone(&self.state.run_orders.get(&of)?.hints);
        Some(Arc::new(QueueHints { sibling_seconds: 0, failed_jobs: Vec::new(), ..old }))
    }

    fn warnings_of(&self, run: RunId) -> Vec<String> {
        self.state.warnings.get(&run).iter().flat_map(|all| all.iter()).map(ToString::to_string).collect()
    }

    /// Returns the skip reason of a job that was skipped when its run was created. Empty for all other jobs.
    fn skip_reason(&self, id: JobId, job: &Job) -> SinceFormat<2, String> {
        let reason = self.state.reasons.get(&id).filter(|_| job.condition == Condition::Never);
        reason.map(ToString::to_string).unwrap_or_default().into()
    }
}
