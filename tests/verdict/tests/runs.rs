//! Moves that start runs: events of every kind, trials, reruns and rebuilds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::RerunScope;
use domain::{
    AttemptId, Condition, DeliveryId, DeliveryState, Event, EventKind, JobForm, Labels, Merge, NewJob,
    NewRun, RerunOptions, RunId, SpecBytes, TokenId, Trial, Triggers, TrustLevel, VerifiedFacts,
    WorkflowRunTrigger,
};
use state_machine::{
    AcceptDelivery, AcceptTrial, AssignExpansion, ExpandDelivery, ForgetRuns, RebuildJob, StartRerun,
};

use crate::model::{MAIN, RunModel, Start, Violation};
use crate::settings::ENVIRONMENT;
use crate::world::{NODES, REPO, World};

pub const PREVIEW: &str = "preview.yml";
const FOLLOWER: &str = "follower.yml";
/// Events that only those who may push to main can cause there.
const REVIEWED: [EventKind; 12] = [
    EventKind::Push,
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

impl World {
    pub fn start_run(&mut self) -> Result<(), Violation> {
        let pending =
            self.state.pending_deliveries.first().map(|(id, ())| *id).filter(|_| !self.model.is_off);
        match (pending, self.draw(10)) {
            (Some(delivery), _) => self.expand(delivery, None)?,
            (_, 0..=1) => self.rerun()?,
            (_, 2) => self.rebuild()?,
            _ => self.send_event()?,
        }
        self.send_statuses()
    }

    fn send_event(&mut self) -> Result<(), Violation> {
        let others =
            EventKind::ALL.iter().filter(|kind| !matches!(kind, EventKind::AdHoc | EventKind::WorkflowRun));
        let kind = match self.draw(8) {
            0..=2 => EventKind::Push,
            3..=5 => EventKind::PullRequest,
            6 => EventKind::WorkflowDispatch,
            _ => *self.pick(others).unwrap(),
        };
        let mut event = Event { commit: self.pick(["a", "b"]).unwrap().to_owned(), ..Event::new(kind) };
        if kind.builds_pull_request() {
            // Pull request 2 is a fork's, and 3 is merged.
            let number = self.pick([1, 1, 1, 2, 3]).unwrap();
            event.git_ref = format!("refs/pull/{number}/head");
            event.base_ref = MAIN.to_owned();
            event.from_fork = number == 2;
            let merged =
                Merge { git_ref: MAIN.to_owned(), commit: "merge".to_owned(), object: String::new() };
            event.merge = (number == 3).then(|| Arc::new(merged)).into();
        } else {
            let refs = [MAIN, MAIN, "refs/heads/topic", "refs/tags/v1"];
            event.git_ref =
                if kind.builds_default_branch() { MAIN } else { self.pick(refs).unwrap() }.to_owned();
        }
        let by = (kind == EventKind::WorkflowDispatch).then(|| self.developer());
        if by.is_some() {
            event.payload = format!(r#"{{"inputs":{{"target":"{}"}}}}"#, self.draw(2));
        }
        let id = DeliveryId(self.new_id());
        let is_accepted = if by.is_some() && self.one_in(3) {
            let trial = Trial { delivery: id, base: event.commit.clone(), has_secrets: false };
            self.apply(
                by,
                AcceptTrial {
                    repo: REPO,
                    trial,
                    event: Box::new(event),
                    path: "ci.yml".to_owned(),
                    pack: Arc::from([1]),
                },
            )
        } else {
            let mut digest = [0; 32];
            digest[..16].copy_from_slice(&id.0.to_be_bytes());
            self.apply(
                by,
                AcceptDelivery {
                    id,
                    repo: REPO,
                    key: String::new(),
                    digest,
                    event,
                    only_path: String::new(),
                },
            )
        };
        if is_accepted { self.expand(id, by) } else { Ok(()) }
    }

    /// Does what the expansion does. Both workflow files that events start have one name.
    fn expand(&mut self, delivery: DeliveryId, by: Option<TokenId>) -> Result<(), Violation> {
        self.must(AssignExpansion { delivery, node: NODES[0] });
        let record = self.state.deliveries.get(&delivery).unwrap().clone();
        let DeliveryState::Expanding { fence, .. } = record.state else { panic!("{record:?}") };
        let event = &record.event;
        let cause = event.cause.map(|run| Arc::clone(&self.state.runs.get(&run).unwrap().event));
        let is_protected = event.ref_and_commit().0 == MAIN && !event.is_trial();
        let has_conflict = event.kind == EventKind::PullRequest && event.merge.is_none() && self.one_in(8);
        let verified = VerifiedFacts {
            level: TrustLevel::decide(event, is_protected, cause.map(|cause| cause.trust())),
            is_protected,
            default_ref: MAIN.to_owned(),
            pull_request_head: String::new(),
            pull_request: None,
            has_conflict: has_conflict.into(),
            sender_id: String::new().into(),
            chain_length: Default::default(),
            workflow_commit: Default::default(),
            has_committed_actions: Default::default(),
            has_token_aliases: Default::default(),
            shadow: Default::default(),
        };
        let id = RunId(self.new_id());
        let (name, path) = match event.cause {
            Some(_) => ("Release", FOLLOWER),
            None => ("CI", {
                let paths = ["ci.yml", "ci.yml", PREVIEW].into_iter();
                let enabled =
                    Vec::from_iter(paths.filter(|path| !self.state.is_workflow_disabled(REPO, path)));
                self.pick(enabled).unwrap()
            }),
        };
        let run = NewRun {
            path: path.to_owned(),
            ..NewRun::new(id, name, self.jobs(), vec![SpecBytes(Arc::from([1]))])
        };
        let follows = WorkflowRunTrigger {
            path: FOLLOWER.to_owned(),
            workflows: vec!["CI".to_owned()],
            requested: false,
            completed: true,
        };
        let has_follower = self.one_in(3);
        let follows = Vec::from_iter(has_follower.then_some(follows)).into();
        self.must(ExpandDelivery {
            delivery,
            fence,
            commit: if event.cause.is_some() { "a".to_owned() } else { event.commit.clone() },
            git_ref: event.git_ref.clone(),
            payload: event.payload.clone(),
            runs: vec![if has_conflict { run.into_failed("conflict".to_owned()) } else { run }],
            reason: String::new(),
            triggers: Some(Triggers { git_ref: MAIN.to_owned(), follows, ..Triggers::default() }),
            finding: Default::default(),
            numbers_from: None,
            merge: event.merge.clone(),
            verified: Some(Arc::new(verified)).into(),
        });
        let is_reviewed = match event.cause {
            Some(cause) => {
                let cause = &self.model.runs[&cause].start;
                cause.is_reviewed && !cause.kind.builds_pull_request()
            }
            None => is_protected && (REVIEWED.contains(&event.kind) || event.kind == EventKind::PullRequest),
        };
        let needs = match (event.from_fork, is_protected) {
            (true, _) => TrustLevel::Fork,
            (_, true) => TrustLevel::ProtectedRef,
            _ => TrustLevel::Branch,
        };
        let start = Start {
            kind: event.kind,
            git_ref: event.git_ref.clone(),
            path: path.to_owned(),
            request: if let Some(cause) = event.cause {
                self.model.runs[&cause].start.git_ref.clone()
            } else if event.kind == EventKind::WorkflowDispatch {
                event.payload.clone()
            } else {
                String::new()
            },
            commit: self.state.runs.get(&id).unwrap().event.status_commit().to_owned(),
            is_reviewed,
            needs,
            has_conflict,
            is_trial: event.is_trial(),
        };
        self.add_run(id, start, by, false)
    }

    /// A job's `if` rules it out now and then, or can only be decided later.
    fn jobs(&mut self) -> Vec<NewJob> {
        let mut job = |key: &str, needs: &[u16]| match self.draw(5) {
            0 => NewJob { condition: Condition::Never, ..self.job(key, needs) },
            1 | 2 if !needs.is_empty() => NewJob {
                form: JobForm::Undecided,
                condition: Condition::Always,
                needs: needs.to_vec(),
                ..NewJob::named(key)
            },
            _ => self.job(key, needs),
        };
        vec![job("build", &[]), job("test", &[]), job("deploy", &[0])]
    }

    /// Some jobs ask for a label that no node has.
    pub fn job(&mut self, key: &str, needs: &[u16]) -> NewJob {
        NewJob {
            needs: needs.to_vec(),
            labels: Labels::from_iter([if self.one_in(15) { "windows" } else { "linux" }]),
            environment: (key == "deploy").then(|| ENVIRONMENT.to_owned()),
            ..NewJob::named(key)
        }
    }

    /// Does what retention does with the oldest run.
    pub fn forget_run(&mut self) {
        let oldest =
            self.state.runs.iter().min_by_key(|(_, run)| run.number).filter(|(_, run)| run.outcome.is_some());
        let Some(id) = oldest.map(|(id, _)| *id).filter(|_| self.state.pending_deliveries.is_empty()) else {
            return;
        };
        self.must(ForgetRuns { runs: vec![id] });
        if !self.state.runs.contains(&id) {
            self.model.runs.get_mut(&id).unwrap().results.clear();
        }
    }

    fn add_run(
        &mut self,
        id: RunId,
        start: Start,
        started_by: Option<TokenId>,
        is_rebuild: bool,
    ) -> Result<(), Violation> {
        let number = self.state.runs.get(&id).unwrap().number;
        let run = RunModel {
            start,
            number,
            is_rebuild,
            started_by,
            shells: BTreeSet::new(),
            results: BTreeMap::new(),
        };
        self.model.add_run(id, run)
    }

    fn rerun(&mut self) -> Result<(), Violation> {
        let state = self.state.clone();
        let Some(of) =
            self.pick(state.runs.iter().filter(|(_, run)| run.outcome.is_some()).map(|(id, _)| *id))
        else {
            return Ok(());
        };
        let job = self.draw(3) as u16;
        let scope = self.pick([None, Some(RerunScope::Failed), Some(RerunScope::Job(job))]).unwrap();
        let (id, by) = (RunId(self.new_id()), Some(self.developer()));
        let sender = "somebody".to_owned();
        let rerun = StartRerun {
            id,
            of,
            scope,
            options: RerunOptions::default(),
            sender,
            is_from_forge: false,
            key: String::new(),
        };
        if !self.apply(by, rerun) {
            return Ok(());
        }
        for (job, record) in self.state.jobs_of(id) {
            if let Some(old) = self.state.reused.get(&job) {
                self.model
                    .hand_over(AttemptId { job: *old, number: record.attempts }, record.attempt_id(job));
            }
        }
        self.add_run(id, self.model.runs[&of].start.clone(), by, false)
    }

    fn rebuild(&mut self) -> Result<(), Violation> {
        let state = self.state.clone();
        let Some(job) = self.pick(state.artifacts.iter().map(|((attempt, _), _)| attempt.job)) else {
            return Ok(());
        };
        let (id, by) = (RunId(self.new_id()), Some(self.developer()));
        if self.apply(
            by,
            RebuildJob { id, job, with_secrets: true, on_any_node: true, sender: None, key: String::new() },
        ) {
            self.add_run(id, self.model.runs[&job.run].start.clone(), by, true)?;
        }
        Ok(())
    }
}
