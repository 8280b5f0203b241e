//! Builds the events and runs that a forge and a node's expansion would make of an arrival.

use std::sync::Arc;

use domain::{
    Concurrency, Condition, Event, EventKind, JobForm, MoveFacts, NewJob, NewRun, PullRequest, RunId,
    TrustLevel, VerifiedFacts,
};

use super::agenda::{Agenda, JobName, Source};
use super::workload::{Overlap, Workflow};
use crate::support::{MAIN, run};

fn commit_of(arrival: usize) -> String {
    format!("{:040x}", arrival + 1)
}

pub fn build_event(agenda: &Agenda, arrival: usize, kind: EventKind) -> Event {
    let mut event = Event { git_ref: MAIN.to_owned(), commit: commit_of(arrival), ..Event::new(kind) };
    if kind != EventKind::Schedule {
        match agenda.previous.get(&arrival) {
            Some(previous) => event.before = commit_of(*previous),
            None => *event.ref_move = Some(Arc::new(MoveFacts::default())),
        }
    }
    if let Source::PullRequest(number) = agenda.arrivals[arrival].source {
        let branch = format!("refs/heads/topic-{number}");
        if kind == EventKind::PullRequest {
            event.git_ref = format!("refs/pull/{number}/head");
            event.base_ref = MAIN.to_owned();
            *event.ref_move = Some(Arc::new(MoveFacts { branch, ..MoveFacts::default() }));
        } else {
            event.git_ref = branch;
        }
    }
    event
}

pub fn build_facts(source: Source, kind: EventKind) -> VerifiedFacts {
    let facts = VerifiedFacts { default_ref: MAIN.to_owned(), ..VerifiedFacts::none() };
    let Source::PullRequest(number) = source else {
        return VerifiedFacts { level: TrustLevel::ProtectedRef, is_protected: true, ..facts };
    };
    let pull_request = (kind == EventKind::PullRequest)
        .then(|| PullRequest { number: number as u64, branch: format!("topic-{number}") });
    VerifiedFacts { level: TrustLevel::Branch, pull_request, ..facts }
}

/// Also returns the name of each of the run's jobs, or None for the group of a matrix.
pub fn build_run(id: RunId, workflow: &Workflow, git_ref: &str) -> (NewRun, Vec<Option<JobName>>) {
    let path = format!("{}.yml", workflow.file);
    let concurrency = |overlap: Option<Overlap>, owner: &str| {
        overlap.map(|overlap| Concurrency {
            group: format!("{path} {owner} {git_ref}"),
            cancel_in_progress: overlap == Overlap::Cancel,
            queue_all: false,
            may_cancel: false.into(),
        })
    };
    let mut jobs = Vec::new();
    let mut names = Vec::new();
    let mut heads: Vec<u16> = Vec::new();
    for (index, stage) in workflow.stages.iter().enumerate() {
        heads.push(jobs.len() as u16);
        let head = NewJob {
            needs: stage.needs.iter().map(|need| heads[*need]).collect(),
            condition: if stage.runs_always { Condition::Always } else { Condition::Success },
            survives_cancel: stage.runs_always,
            ..NewJob::named(&format!("s{index}"))
        };
        let members = if stage.members == 1 {
            vec![head]
        } else {
            let form = JobForm::Group { fail_fast: stage.fails_fast, max_parallel: stage.max_parallel };
            jobs.push(NewJob { form, ..head });
            names.push(None);
            let keys = (0..stage.members).map(|member| format!("s{index}-{member}"));
            keys.map(|key| NewJob { group: Some(heads[index]), ..NewJob::named(&key) }).collect()
        };
        for (member, mut job) in members.into_iter().enumerate() {
            *job.is_unsized = true;
            job.environment = stage.deploys.then(|| format!("target-{}", workflow.file));
            job.concurrency = concurrency(stage.concurrency, &job.key);
            jobs.push(job);
            names.push(Some(JobName { file: workflow.file, stage: index, member }));
        }
    }
    let concurrency = concurrency(workflow.concurrency, "run");
    (NewRun { name: path.clone(), path, concurrency, ..run(id.0, jobs) }, names)
}
