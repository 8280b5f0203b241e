//! Selects the attempts that a failed one is compared with, and reads what they say about their tests.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster_state::{RUNS_IN_MEMORY, TestOutcomes, TestedCode, WorkResult};
use domain::{Attempt, AttemptId, ContactResult, Flake, JobId, Outcome, Run, StatusResult};
use futures::future::join_all;
use replication::ClusterStorage;
use tokio::time::timeout;

use super::stored::read;
use crate::query::{RunList, RunQueries};
use crate::services::Api;

/// The failure matters more than its history, and the node with an older result may be down.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Limits the attempts on the same code, the commits of the base branch, and the blobs that are read.
pub(crate) const MAX_COMPARED: usize = 50;
/// The blobs of this many commits of the base are read before those that can only show a flake.
const FIRST_BASE_COMMITS: usize = 10;

#[derive(Clone, Copy)]
pub(super) struct JobAttempt<'a> {
    pub(super) id: AttemptId,
    pub(super) run: &'a Run,
    pub(super) key: &'a str,
    pub(super) attempt: &'a Attempt,
}

impl JobAttempt<'_> {
    pub(super) fn has_test_result(&self) -> bool {
        self.attempt.outcome == Some(Outcome::Succeeded)
            || self.attempt.test_summary().is_some_and(|tests| tests.failed > 0)
    }

    /// Returns the hosts that the node has refused, if the attempt's reason names a refusal.
    fn refused_hosts(&self) -> BTreeSet<String> {
        let reason: &str = &self.attempt.reason;
        let record = self.attempt.network_record().filter(|_| domain::without_refusal(reason) != reason);
        let contacts = record.into_iter().flat_map(|record| record.contacts());
        contacts.filter(|one| matches!(one.result, ContactResult::Refused(_))).map(|one| one.host).collect()
    }

    /// Returns whether other rules than those of `own` have let this attempt reach one of the hosts.
    fn had_more_access(&self, own: &Attempt, hosts: &BTreeSet<String>) -> bool {
        let records = self.attempt.network_record().zip(own.network_record()).filter(|_| !hosts.is_empty());
        records.is_some_and(|(other, own)| {
            other.rules != own.rules
                && other.hosts().any(|(host, was_reached)| was_reached && hosts.contains(host))
        })
    }

    pub(super) fn has_retried_tests(&self) -> bool {
        self.attempt.test_summary().is_some_and(|summary| summary.flaky > 0)
    }
}

/// The commit that a run is compared with.
pub(crate) struct Base {
    /// If a filter has skipped the workflow on the base commit, this is the commit whose result was carried there.
    pub(crate) commit: Option<String>,
    /// The workflow's result there, if its run was deleted or has expired.
    pub(super) removed_result: Option<StatusResult>,
}

impl Base {
    pub(crate) fn find(queries: &RunQueries, run: &Run) -> Self {
        let event = &run.event;
        let found = if event.git_ref == event.compared_ref() && event.counts_for_ref() {
            queries.result_before(run, &event.commit)
        } else {
            event.base_commit().and_then(|commit| queries.result_on_base(run, commit))
        };
        match found {
            Some((commit, work)) => Self { commit: Some(commit), removed_result: removed_result(&work) },
            None => Self { commit: event.base_commit().map(str::to_owned), removed_result: None },
        }
    }
}

pub(super) fn removed_result(work: &WorkResult) -> Option<StatusResult> {
    work.run?.is_gone.then_some(work.result)
}

/// The finished attempts on one commit of the base branch, newest first.
pub(super) struct BaseCommit<'a> {
    pub(super) commit: &'a str,
    pub(super) attempts: Vec<JobAttempt<'a>>,
}

/// Only the same job of the same workflow is compared, because another one may test another platform.
pub(super) struct History<'a> {
    pub(super) queries: &'a RunQueries,
    pub(super) own: JobAttempt<'a>,
    /// The other attempts on the same code.
    pub(super) same_code: Vec<JobAttempt<'a>>,
    /// Whether attempts were left out, because they could reach a host that this one was refused.
    pub(super) has_lost_access: bool,
    pub(super) base_commit: Option<&'a str>,
    /// See [`Base::removed_result`].
    pub(super) removed_result: Option<StatusResult>,
    /// See [`Self::find_added_workflow`].
    pub(super) is_added_workflow: bool,
    /// The base commit and those before it. Empty if it has no run.
    pub(super) from_base_commit: Vec<BaseCommit<'a>>,
    /// The commits of the base branch that were built before this run, newest first.
    pub(super) before_run: Vec<BaseCommit<'a>>,
    /// Groups of attempts on the same code that may show a flake.
    repeated: Vec<Vec<JobAttempt<'a>>>,
    pub(super) outcomes: BTreeMap<AttemptId, TestOutcomes<'a>>,
    /// What `repeated` shows. The state has no record of the flakes that release 0.4 has run.
    pub(super) flakes: Vec<Flake>,
}

impl<'a> History<'a> {
    /// `others` are runs of the same workflow.
    pub(super) fn select(own: JobAttempt<'a>, base: &'a Base, others: &'a RunList) -> Self {
        let queries = &others.queries;
        let event = &own.run.event;
        let code = TestedCode::from_run(own.run);
        let is_on_base = |run: &Run| run.event.git_ref == event.compared_ref() && run.event.counts_for_ref();
        let own_place = queries.first_run_id(own.id.job.run);
        let refused = own.refused_hosts();
        let mut has_lost_access = false;
        let mut same_code = Vec::new();
        let mut by_code = BTreeMap::<_, Vec<_>>::new();
        let mut on_base = Vec::new();
        for (index, (id, run)) in others.iter().enumerate() {
            let is_same_code = TestedCode::from_run(run) == code;
            if index >= RUNS_IN_MEMORY && !is_same_code && !is_on_base(run) {
                continue;
            }
            // A page does this for each failed job of a matrix, and a job usually keeps its index.
            let same_index = JobId { run: id, ..own.id.job };
            let likely = queries.job(same_index).map(|job| (same_index, job));
            let job = likely.into_iter().chain(queries.jobs_of(id)).find(|(_, job)| *job.key == *own.key);
            let all = job.into_iter().flat_map(|(job, _)| queries.attempts_of(job));
            let finished = all.filter(|(_, attempt)| attempt.outcome.is_some());
            let mut attempts = Vec::from_iter(finished.map(|(id, attempt)| JobAttempt {
                id: *id,
                run,
                key: own.key,
                attempt,
            }));
            has_lost_access |=
                attempts.extract_if(.., |one| one.had_more_access(own.attempt, &refused)).count() > 0;
            attempts.reverse();
            // A rerun of an old commit belongs where its first run is.
            let place = queries.first_run_id(id);
            for one in &attempts {
                let is_evidence = queries.is_test_evidence(one.id);
                if is_evidence {
                    by_code.entry(TestedCode::from_run(run)).or_default().push(*one);
                }
                // The reruns of a fork or a trial say something about that run, though not about any other.
                let is_own_rerun = place == own_place && queries.reused_from(one.id.job).is_none();
                // A rerun has equal copies of the attempts that it reuses.
                if is_same_code && (is_evidence || is_own_rerun) && one.attempt != own.attempt {
                    same_code.push(*one);
                }
            }
            let is_own_commit = is_on_base(own.run) && run.event.commit == event.commit;
            if is_on_base(run) && !is_own_commit {
                on_base.push((place, BaseCommit { commit: &run.event.commit, attempts }));
            }
        }
        same_code.truncate(MAX_COMPARED);
        on_base.sort_by_key(|(place, _)| Reverse(*place));
        let before_run =
            group_by_commit(on_base.iter().filter(|(place, _)| *place < own_place).map(|(_, run)| run));
        // A ref's history has only its last moves. For an older commit of the base branch, the runs give the order.
        let last_built = before_run.first().filter(|_| is_on_base(own.run)).map(|last| last.commit);
        let base_commit = base.commit.as_deref().or(last_built);
        let from_base_commit = group_by_commit(
            on_base.iter().map(|(_, run)| run).skip_while(|run| Some(run.commit) != base_commit),
        );
        Self {
            queries,
            own,
            same_code,
            has_lost_access,
            base_commit,
            removed_result: base.removed_result,
            is_added_workflow: false,
            from_base_commit,
            before_run,
            repeated: groups_that_may_show_flakes(by_code.into_values()),
            outcomes: BTreeMap::new(),
            flakes: Vec::new(),
        }
    }

    /// Asks whether the change has added the workflow, unless the base commit has a run of it.
    pub(super) async fn find_added_workflow(&mut self, api: &Api) {
        if self.from_base_commit.is_empty() {
            let answer = api.added_workflows.is_added(&api.mirrors, self.own.id.job.run, self.own.run);
            self.is_added_workflow = timeout(TIMEOUT, answer).await.unwrap_or(false);
        }
    }

    /// Fills in `outcomes` and `flakes`, as far as the results can be read in time.
    pub(super) async fn read_outcomes(&mut self, storage: &ClusterStorage) {
        let mut in_blobs = Vec::new();
        let mut reads = Vec::new();
        for one in self.attempts_by_importance() {
            if let Some(outcomes) = TestOutcomes::from_record(one.attempt) {
                self.outcomes.insert(one.id, outcomes);
            } else if reads.len() < MAX_COMPARED {
                in_blobs.push(one);
                reads.push(timeout(TIMEOUT, read(storage, one.attempt)));
            }
        }
        let results = join_all(reads).await;
        for (one, results) in in_blobs.into_iter().zip(results) {
            if let Ok(Ok(results)) = results {
                self.outcomes.insert(one.id, TestOutcomes::from_results(one.attempt, &results));
            }
        }
        self.flakes = self.find_flakes();
    }

    fn attempts_by_importance(&self) -> Vec<JobAttempt<'a>> {
        let on_base = |commits: usize| {
            let both = self.from_base_commit.iter().take(commits).chain(self.before_run.iter().take(commits));
            Vec::from_iter(
                both.filter_map(|base| base.attempts.iter().copied().find(JobAttempt::has_test_result)),
            )
        };
        let mut all = [
            on_base(FIRST_BASE_COMMITS),
            self.same_code.clone(),
            self.repeated.concat(),
            on_base(MAX_COMPARED),
        ]
        .concat();
        let mut seen = BTreeSet::new();
        all.retain(|one| seen.insert(one.id));
        all
    }

    fn find_flakes(&self) -> Vec<Flake> {
        let mut flakes = Vec::new();
        for group in &self.repeated {
            let all = Vec::from_iter(group.iter().filter_map(|one| self.outcomes.get(&one.id)));
            for one in group {
                let tests = self.outcomes.get(&one.id).map(|own| own.flaky_among(&all)).unwrap_or_default();
                flakes.extend(tests.into_iter().filter_map(|test| self.queries.flake_record(one.id, test)));
            }
        }
        flakes
    }
}

/// Each group has attempts on the same code. The groups with the newest attempts come first.
pub(super) fn groups_that_may_show_flakes<'a>(
    groups: impl Iterator<Item = Vec<JobAttempt<'a>>>,
) -> Vec<Vec<JobAttempt<'a>>> {
    let mut groups = Vec::from_iter(
        groups.filter(|group| group.len() > 1 || group.iter().any(JobAttempt::has_retried_tests)),
    );
    groups.sort_by_key(|group| Reverse(group[0].id));
    groups
}

fn group_by_commit<'a: 'b, 'b>(runs: impl Iterator<Item = &'b BaseCommit<'a>>) -> Vec<BaseCommit<'a>> {
    let mut commits = Vec::<BaseCommit<'a>>::new();
    for run in runs {
        match commits.iter().position(|known| known.commit == run.commit) {
            Some(index) => commits[index].attempts.extend_from_slice(&run.attempts),
            None if commits.len() == MAX_COMPARED => break,
            None => commits.push(BaseCommit { commit: run.commit, attempts: run.attempts.clone() }),
        }
    }
    commits
}
