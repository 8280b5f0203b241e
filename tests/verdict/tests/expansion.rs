//! Plays the node that turns a delivery into runs. The repository's true history stands in for git.

use std::sync::Arc;

use cluster_state::{Arrival, ClusterState};
use domain::{
    Condition, Coverage, Delivery, DeliveryId, Event, EventKind, ExpansionSummary, Fence, JobForm, Labels,
    MoveFinding, NewJob, NewRun, Retry, RunId, Schedule, SkipCause, SkippedWorkflow, SpecBytes, Timestamp,
    Triggers, TrustLevel, VerifiedFacts, WorkflowRunTrigger,
};
use state_machine::{AssignExpansion, CancelDelivery, DeferDelivery, ExpandDelivery};

use crate::events::CRON;
use crate::model::{
    CommitId, GoodCase, JobResult, MAIN, OWN_REQUEST, Origin, Purpose, RunModel, Start, TOPIC, User, Work,
    Workflow, is_tag,
};
use crate::product;
use crate::settings::ENVIRONMENT;
use crate::world::{NODES, World};

/// No node has this label.
pub const MISSING_LABEL: &str = "windows";
/// Events that only those who may push can cause.
const OF_DEVELOPERS: [EventKind; 13] = [
    EventKind::Push,
    EventKind::PullRequest,
    EventKind::WorkflowDispatch,
    EventKind::Schedule,
    EventKind::RepositoryDispatch,
    EventKind::Release,
    EventKind::Create,
    EventKind::Delete,
    EventKind::MergeGroup,
    EventKind::Deployment,
    EventKind::DeploymentStatus,
    EventKind::PageBuild,
    EventKind::RegistryPackage,
];

pub fn specs() -> Vec<SpecBytes> {
    vec![SpecBytes(Arc::from([1]))]
}

pub fn is_served(labels: &Labels) -> bool {
    labels.iter().all(|label| label != MISSING_LABEL)
}

fn is_protected(event: &Event) -> bool {
    event.ref_and_commit().0 == MAIN && !event.is_trial()
}

fn is_move(event: &Event) -> bool {
    event.kind == EventKind::Push
        || ["opened", "synchronize"].iter().any(|action| event.payload.contains(action))
}

/// Returns what an expansion reports if the workflows listen for both pushes and pull requests.
fn summarize(event: &Event, started: &[Workflow]) -> ExpansionSummary {
    if started.is_empty() {
        return ExpansionSummary::new(Coverage::NotBuilt);
    }
    let awaited = match (event.kind, &*event.git_ref) {
        (EventKind::Push, TOPIC) => vec![EventKind::PullRequest],
        (EventKind::PullRequest, OWN_REQUEST) => vec![EventKind::Push],
        (EventKind::Push | EventKind::PullRequest | EventKind::MergeGroup, _) => Vec::new(),
        _ => vec![EventKind::PullRequest],
    };
    let is_skipped = is_move(event) && !is_tag(&event.git_ref) && !started.contains(&Workflow::Filtered);
    let skipped = is_skipped.then(|| {
        SkippedWorkflow::new(&Workflow::Filtered.path(), Workflow::Filtered.name(), SkipCause::Paths)
    });
    let coverage = if event.kind == EventKind::PullRequest && !is_move(event) {
        Coverage::Partial
    } else {
        Coverage::Complete
    };
    ExpansionSummary { coverage, awaited, skipped: Vec::from_iter(skipped) }
}

impl World {
    /// Returns false if no delivery waits.
    pub fn expand_next(&mut self) -> bool {
        let state = self.state.clone();
        let pending =
            || state.pending_deliveries.iter().map(|(id, ())| (*id, state.deliveries.get(id).unwrap()));
        let Some((_, any)) = self.pick(pending()).filter(|_| !self.model.settings.is_off) else {
            return false;
        };
        // The leader hands out the deliveries of one ref in their order.
        let of_ref = pending().filter(|(_, one)| one.event.git_ref == any.event.git_ref);
        let (id, delivery) = of_ref.min_by_key(|(_, one)| *one.accepted).unwrap();
        let Event { kind, git_ref, commit, cause, .. } = &*delivery.event;
        let commit = CommitId::from_hash(commit).or(self.model.repository.head(MAIN)).unwrap();
        if let Some(cause) = cause {
            self.model.follow(*cause);
        }
        self.note(format!("a node reads {} of {git_ref} at {commit:?}", kind.as_str()));
        self.must(AssignExpansion { delivery: id, node: NODES[0] });
        let fence = Fence(self.last_index());
        if self.has_bad_luck(12) {
            self.must(DeferDelivery {
                delivery: id,
                fence,
                reason: "git is down".to_owned(),
                not_before: state.now,
            });
        } else if self.has_bad_luck(20) {
            self.must(CancelDelivery { delivery: id, sender: self.sender(User::Admin) });
            self.model.builds.excused.insert((git_ref.clone(), commit));
            self.model.builds.abandoned.insert(commit);
        } else {
            self.expand(id, delivery, fence, commit);
        }
        true
    }

    fn expand(&mut self, id: DeliveryId, delivery: &Delivery, fence: Fence, commit: CommitId) {
        let event = &*delivery.event;
        let start = self.start_of(id, event, commit);
        let arrival = product::arrival(&self.state, delivery, &self.model.repository);
        let workflows = match arrival {
            Arrival::InOrder | Arrival::Late => self.choose_workflows(delivery, &start, commit),
            Arrival::Outdated { .. } | Arrival::Overtaken { .. } => {
                self.note("  it is outdated");
                Vec::new()
            }
        };
        let finding = if arrival == Arrival::InOrder { MoveFinding::Filtered } else { MoveFinding::Late };
        if !workflows.is_empty() && is_move(event) && start.purpose == Purpose::Real {
            self.model.builds.tested.insert((commit, event.git_ref.clone()));
            if self.one_in(2) {
                self.empty_outbox();
                self.model.check_unexpanded(commit, self.statuses.entry(commit).or_default());
            }
        }
        let cause = event.cause.and_then(|run| self.state.runs.get(&run));
        let verified = VerifiedFacts {
            level: TrustLevel::decide(event, is_protected(event), cause.map(|run| run.event.trust())),
            is_protected: is_protected(event),
            default_ref: MAIN.to_owned(),
            has_conflict: start.has_conflict.into(),
            ..VerifiedFacts::none()
        };
        let mut runs = Vec::from_iter(
            workflows.iter().map(|workflow| self.new_run(*workflow, event, start.has_conflict)),
        );
        let checked = Event { verified: Some(Arc::new(verified)).into(), ..event.clone() };
        self.state.estimate_runs(delivery.repo, &checked, &mut runs);
        let before = Arc::clone(&self.state);
        self.must(ExpandDelivery {
            delivery: id,
            fence,
            commit: commit.hash(),
            git_ref: event.git_ref.clone(),
            payload: event.payload.clone(),
            runs: runs.clone(),
            reason: String::new(),
            triggers: Some(self.triggers()),
            numbers_from: None,
            finding: finding.into(),
            summary: event.kind.checks_commit().then(|| Arc::new(summarize(event, &workflows))).into(),
            merge: event.merge.clone(),
            verified: checked.verified,
        });
        self.judge_replaced_runs(&before, event, &workflows);
        for (workflow, new) in workflows.into_iter().zip(runs) {
            let mut run = RunModel::new(
                new.id,
                Start { work: Work { workflow, ..start.work.clone() }, ..start.clone() },
            );
            let is_due = |job: &&NewJob| {
                job.needs.is_empty()
                    && job.condition != Condition::Never
                    && is_served(&job.labels)
                    && !job.may_fail
            };
            run.results.extend(new.jobs.iter().filter(is_due).map(|job| (job.key.clone(), JobResult::Due)));
            self.add_run(new.id, run);
        }
    }

    /// An expansion may cancel only what it runs again for another commit of the same ref, and nothing that deploys.
    fn judge_replaced_runs(&mut self, before: &ClusterState, event: &Event, workflows: &[Workflow]) {
        for (id, old) in before.runs.iter().filter(|(_, run)| run.outcome.is_none() && !run.cancel_requested)
        {
            if self.state.runs.get(id).is_none_or(|run| !run.cancel_requested) {
                continue;
            }
            self.note_run("  it cancels", *id);
            let run = self.model.run_mut(*id);
            run.is_spoiled = true;
            let workflow = run.start.work.workflow;
            let is_replaced = workflows.contains(&workflow)
                && workflow != Workflow::Ci
                && old.event.git_ref == event.git_ref
                && old.event.commit != event.commit
                && !is_protected(event);
            // Too many unapproved runs also cancel the oldest.
            if !before.unapproved.contains(id) {
                assert!(is_replaced, "the run was not replaced");
                self.model.seen.insert(GoodCase::ReplacedRunCancelled);
            }
        }
    }

    fn choose_workflows(&mut self, delivery: &Delivery, start: &Start, commit: CommitId) -> Vec<Workflow> {
        let event = &*delivery.event;
        if event.cause.is_some() {
            return vec![Workflow::Follower];
        }
        let mut workflows = vec![Workflow::Ci];
        if is_move(event) {
            self.model.build(&event.git_ref, commit);
            self.model.seen.extend(start.is_found.then_some(GoodCase::FoundPushBuilt));
        }
        if is_move(event) && !is_tag(&event.git_ref) {
            let is_push = event.kind == EventKind::Push;
            let bases = if is_push { product::filter_bases(&self.state, delivery) } else { vec![None] };
            let matches = bases
                .iter()
                .any(|base| !self.model.repository.has_same_source(base.unwrap_or(CommitId::ROOT), commit));
            self.note(format!("  the filter compares {commit:?} with {bases:?}"));
            if is_push {
                self.model.filter(
                    Work { workflow: Workflow::Filtered, ..start.work.clone() },
                    commit,
                    matches,
                );
            }
            workflows.extend(matches.then_some(Workflow::Filtered));
        }
        if matches!(event.kind, EventKind::Push | EventKind::PullRequest) {
            workflows.extend(self.model.repository.commit(commit).extra_workflow);
        }
        workflows.retain(|one| *one != Workflow::Preview || !self.model.settings.is_preview_disabled);
        workflows
    }

    fn start_of(&mut self, id: DeliveryId, event: &Event, commit: CommitId) -> Start {
        let has_conflict =
            event.kind == EventKind::PullRequest && event.merge.is_none() && self.has_bad_luck(10);
        let cause = event.cause.map(|run| &self.model.runs[&run].start);
        let origin = match cause {
            Some(cause) if cause.origin == Origin::Reviewed && cause.work.kind.builds_pull_request() => {
                Origin::Developer
            }
            Some(cause) => cause.origin,
            None if event.from_fork || !OF_DEVELOPERS.contains(&event.kind) => Origin::Outsider,
            None if is_protected(event) => Origin::Reviewed,
            None => Origin::Developer,
        };
        let purpose = if event.is_trial() {
            Purpose::Trial
        } else if self.model.settings.is_in_shadow
            || cause.is_some_and(|cause| cause.purpose == Purpose::Shadow)
        {
            Purpose::Shadow
        } else {
            Purpose::Real
        };
        let request = match cause {
            Some(cause) => cause.work.git_ref.clone(),
            None if event.kind == EventKind::WorkflowDispatch => event.payload.clone(),
            None => String::new(),
        };
        let pusher = self.model.repository.pusher(&event.git_ref, commit).filter(|_| is_move(event));
        Start {
            work: Work { workflow: Workflow::Ci, kind: event.kind, git_ref: event.git_ref.clone(), request },
            commit: (origin != Origin::Outsider || !event.kind.builds_default_branch()).then_some(commit),
            purpose,
            origin,
            needs: match (event.from_fork, is_protected(event)) {
                (true, _) => TrustLevel::Fork,
                (_, true) => TrustLevel::ProtectedRef,
                _ => TrustLevel::Branch,
            },
            has_conflict,
            author: self.dispatchers.get(&id).copied().or(pusher),
            is_found: event.payload.contains("found"),
        }
    }

    fn triggers(&self) -> Triggers {
        let follower = WorkflowRunTrigger {
            path: Workflow::Follower.path(),
            workflows: vec![Workflow::Ci.name().to_owned()],
            requested: false,
            completed: true,
        };
        let schedule = Schedule {
            path: Workflow::Ci.path(),
            cron: CRON.to_owned(),
            zone: String::new(),
            last: Timestamp(0),
        };
        Triggers {
            git_ref: MAIN.to_owned(),
            follows: self.model.settings.has_follower.then_some(follower).into_iter().collect(),
            schedules: [schedule].into(),
            ..Triggers::default()
        }
    }

    /// A job's `if` rules it out now and then, most often for a label. Some can only be decided later.
    fn new_run(&mut self, workflow: Workflow, event: &Event, has_conflict: bool) -> NewRun {
        let skips_one_in = if is_move(event) { 10 } else { 2 };
        let jobs = Vec::from_iter(workflow.jobs().iter().map(|&key| match key {
            "publish" if event.commit.ends_with(['1', '4', '7']) => {
                NewJob { needs: vec![2], ..NewJob::named(key) }
            }
            "publish" => NewJob { needs: vec![2], condition: Condition::Always, ..NewJob::named(key) },
            "deploy" if self.one_in(3) => NewJob {
                form: JobForm::Undecided,
                condition: Condition::Always,
                needs: vec![0],
                ..NewJob::named(key)
            },
            "deploy" => NewJob { needs: vec![0], ..self.job(key) },
            _ if self.one_in(skips_one_in) => NewJob { condition: Condition::Never, ..self.job(key) },
            _ => self.job(key),
        }));
        let run = NewRun {
            path: workflow.path(),
            ..NewRun::new(RunId(self.new_id()), workflow.name(), jobs, specs())
        };
        if has_conflict || workflow == Workflow::Invalid {
            run.into_failed("cannot run".to_owned())
        } else {
            run
        }
    }

    pub fn job(&mut self, key: &str) -> NewJob {
        let once_more = Retry {
            attempts: 2,
            backoff_seconds: 1,
            failed: true,
            is_explicit: true.into(),
            ..Retry::default()
        };
        NewJob {
            labels: Labels::from_iter([if self.has_bad_luck(25) { MISSING_LABEL } else { "linux" }]),
            environment: (key == "deploy").then(|| ENVIRONMENT.to_owned()),
            may_fail: key == "test" && self.one_in(8) || key == "deploy" && self.one_in(4),
            retry: if key == "test" && self.one_in(4) { once_more } else { Retry::default() },
            ..NewJob::named(key)
        }
    }
}
