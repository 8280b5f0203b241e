//! Creates the runs of a delivery from its workflow files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{Coverage, Event, EventKind, ExpansionSummary, NewRun, RepoId, RepoName, StoredMode, Triggers};
use workflow::{contexts, stack};

use super::capacity::Reservation;
use super::commit_files::CommitFiles;
use super::failure::{ExpansionError, failed_run};
use super::summary::summarize;
use super::unstarted::UnstartedWorkflow;
use crate::isolation::Isolation;
use crate::isolation::listeners::Listener;
use crate::isolation::tasks::{Expand, Expanded};
use traced::spawn_blocking;

const MAX_VIOLATIONS: usize = 10;

/// Everything that the runs of a delivery are created from.
pub(super) struct ExpansionInputs {
    /// The event, completed with its commit and ref.
    pub(super) event: Event,
    pub(super) workflows: Workflows,
    pub(super) triggers: Option<Triggers>,
    /// Whether a newer commit of the ref was reported or built first.
    pub(super) is_late: bool,
}

pub(super) enum Workflows {
    Files(Box<WorkflowSet>),
    /// The workflow files cannot be used. Holds a failed run that shows the error.
    Unusable(Box<NewRun>),
    /// The event starts no workflows. Holds the reason.
    Skipped(String),
}

pub(super) struct CreatedRuns {
    pub(super) runs: Vec<NewRun>,
    /// Why there are no runs. Empty if there are some.
    pub(super) reason: String,
    /// Whether the workflow files mention `run_number`. If so, the runs must be created again when other runs
    /// take their numbers first.
    pub(super) uses_run_numbers: bool,
    pub(super) summary: ExpansionSummary,
}

/// Workflow files, and the data for their expansion.
pub(super) struct WorkflowSet {
    /// The expansion task. Its run numbers are filled in anew for each try.
    pub(super) task: Expand,
    pub(super) commit_files: Arc<CommitFiles>,
    pub(super) isolation: Isolation,
    /// Why the pull request cannot be merged.
    pub(super) conflict: Option<String>,
    /// Warnings, each with the path of its workflow, or None if it applies to all runs.
    pub(super) warnings: Vec<(Option<String>, String)>,
    pub(super) unstarted: Vec<UnstartedWorkflow>,
    /// The paths of the workflows that the base would run, and the event's branch does not.
    pub(super) dropped: Vec<String>,
    pub(super) _reservation: Reservation,
}

impl Workflows {
    /// Creates the runs, numbered with the next free run numbers in `state`.
    pub(super) async fn create_runs(
        &self,
        state: &Arc<ClusterState>,
        repo: RepoId,
    ) -> Result<CreatedRuns, ExpansionError> {
        let files = match self {
            Self::Files(files) => files,
            Self::Unusable(run) => {
                return Ok(CreatedRuns {
                    runs: vec![(**run).clone()],
                    reason: String::new(),
                    uses_run_numbers: false,
                    summary: ExpansionSummary::new(Coverage::GivenUp),
                });
            }
            Self::Skipped(why) => {
                return Ok(CreatedRuns {
                    runs: Vec::new(),
                    reason: why.clone(),
                    uses_run_numbers: false,
                    summary: ExpansionSummary::new(Coverage::NotBuilt),
                });
            }
        };
        let Expanded { runs, listeners, filtered, invalid } = files
            .isolation
            .run(files.numbered_task(state, repo), Arc::clone(&files.commit_files) as _)
            .await?;
        if let Some(error) = files.commit_files.transient_error() {
            return Err(error);
        }
        let runs = without_repeats(state, repo, &files.task.event, &listeners, runs);
        let mut runs: Vec<_> = match &files.conflict {
            Some(why) => runs.into_iter().map(|run| run.into_failed(why.clone())).collect(),
            None => runs,
        };
        for UnstartedWorkflow { path, why } in &files.unstarted {
            match runs.iter_mut().find(|run| run.path == *path) {
                Some(run) if run.error.is_none() && !run.warnings.contains(why) => {
                    run.warnings.push(why.clone())
                }
                Some(_) => {}
                None => runs.push(failed_run(path, why)),
            }
        }
        // A trial is how somebody mends a workflow that is off.
        let is_disabled =
            |run: &mut NewRun| !files.task.event.is_trial() && state.is_workflow_disabled(repo, &run.path);
        let disabled = Vec::from_iter(runs.extract_if(.., is_disabled).map(|run| run.path));
        Box::pin(super::outages::check(files, &runs)).await?;
        if let Some(repo) = state.repos.get(&repo) {
            let check = |run| apply_policies(state, &repo.name, files.task.event.kind, run);
            runs = runs.into_iter().map(check).collect();
        }
        for run in &mut runs {
            let own =
                files.warnings.iter().filter(|(path, _)| path.as_ref().is_none_or(|path| *path == run.path));
            run.warnings.extend(own.map(|(_, warning)| warning.clone()));
            run.warnings
                .extend(run.actions.iter().filter_map(|one| files.commit_files.outage_warning(&one.uses)));
            // A fork could find the names of secrets by guessing.
            if !files.task.event.has_foreign_head() {
                let misspelled = super::misspellings::warnings(state, repo, run);
                run.warnings.extend(misspelled);
            }
            if filtered.contains(&run.path) {
                run.warnings.extend(files.commit_files.filter_warning(&run.path));
            }
        }
        runs.extend(files.approval_runs(state, repo, &runs));
        let reason = match disabled.first() {
            _ if !runs.is_empty() => String::new(),
            Some(path) => format!("{path} is disabled (`troupe workflow enable` switches it on)"),
            None => "no workflow at its commit runs for this event".to_owned(),
        };
        // This text search misses indirect uses such as `toJSON(github)`. Those see the number that is free
        // now, which another run may still take.
        let commit_files = Arc::clone(&files.commit_files);
        let uses_run_numbers =
            spawn_blocking(move || commit_files.any_file_contains("run_number")).await.unwrap_or(true);
        let drops_workflows = !files.dropped.is_empty();
        let summary = summarize(state, repo, &files.task.event, &listeners, &invalid, &runs, drops_workflows);
        Ok(CreatedRuns { runs, reason, uses_run_numbers, summary })
    }
}

/// A pull request that joins a stack needs only the workflows that its trunk adds, and those that listen for `stacked`.
fn without_repeats(
    state: &ClusterState,
    repo: RepoId,
    event: &Event,
    listeners: &[Listener],
    mut runs: Vec<NewRun>,
) -> Vec<NewRun> {
    if event.kind != EventKind::PullRequest || !stack::gets_trunk(event, &contexts::payload(event)) {
        return runs;
    }

    let mut done = state.verdict(repo, &event.commit).works;
    done.retain(|work| work.event == event.kind && *work.git_ref == *event.git_ref && work.skipped.is_none());
    runs.retain(|run| {
        done.iter().all(|work| *work.path != *run.path)
            || listeners.iter().any(|one| one.path == run.path && one.accepts_action)
    });
    runs
}

/// Fails a run that an enforced policy does not allow. Other policies only warn.
fn apply_policies(state: &ClusterState, repo: &RepoName, event: EventKind, mut run: NewRun) -> NewRun {
    let uses = Vec::from_iter(run.actions.iter().map(|action| action.uses.to_string()));
    let mut violations = state.policy_violations(repo, event, &uses);
    violations.sort_by_key(|one| !one.is_enforced);
    violations.truncate(MAX_VIOLATIONS);
    let (enforced, reported): (Vec<_>, Vec<_>) = violations.into_iter().partition(|one| one.is_enforced);
    if !enforced.is_empty() && run.error.is_none() {
        let lines = Vec::from_iter(enforced.iter().map(|one| format!("{}: {}", run.path, one.message)));
        run = run.into_failed(lines.join("\n"));
    }
    run.warnings.extend(reported.into_iter().map(|one| one.message));
    let refused = refused_hosts(state, repo, &run);
    run.warnings.extend(refused);
    run
}

/// Warns of the entries of `x-troupe.network` that a stored list refuses anyway.
fn refused_hosts(state: &ClusterState, repo: &RepoName, run: &NewRun) -> Vec<String> {
    // The jobs of a run mostly have the same hosts, so each is compared once.
    let mut wanted = BTreeMap::new();
    for job in &run.jobs {
        let rules = run.network_rules_of(job).0;
        let lists = state.allow_lists(repo.as_str(), job.environment.as_deref());
        for (target, list) in lists.into_iter().filter(|(_, list)| list.mode == StoredMode::Block) {
            let (_, hosts) = wanted.entry(target).or_insert_with(|| (list, BTreeSet::new()));
            hosts.extend(rules.iter().flat_map(|rule| &rule.list.hosts).cloned());
        }
    }
    let mut warnings = Vec::new();
    for (target, (list, mut hosts)) in wanted {
        hosts.retain(|host| list.hosts.iter().all(|own| own.intersect(host).is_none()));
        let Some(first) = hosts.pop_first() else { continue };
        let more = if hosts.is_empty() { String::new() } else { format!(" and {} more", hosts.len()) };
        let source = target.source();
        let remedy = source.remedy(&first.to_string());
        warnings.push(format!("x-troupe.network has {first}{more}, which {source} does not allow; {remedy}"));
    }
    warnings
}

impl WorkflowSet {
    /// Only a pull request gets these runs. A push waits for its pull request instead.
    fn approval_runs(&self, state: &ClusterState, repo: RepoId, runs: &[NewRun]) -> Vec<NewRun> {
        let event = &self.task.event;
        let has_failed = |path: &String| runs.iter().any(|run| run.path == *path && run.error.is_some());
        let paths =
            self.dropped.iter().filter(|path| event.kind == EventKind::PullRequest && !has_failed(path));
        paths.filter_map(|path| super::dropped::approval_run(state, repo, event, path)).collect()
    }

    /// Returns a copy of the task with the next free run numbers in `state` filled in.
    fn numbered_task(&self, state: &ClusterState, repo: RepoId) -> Expand {
        let mut task = self.task.clone();
        // A rerun has the numbers of its first run.
        if !task.facts.run_id.is_empty() {
            return task;
        }

        task.facts.run_numbers = self
            .task
            .files
            .iter()
            .map(|(path, _)| (path.clone(), state.next_workflow_run_number(repo, path)))
            .collect();
        task.facts.run_number = next_run_number(state, repo);
        task
    }
}

/// Returns the number that the repository's next run will get.
pub(super) fn next_run_number(state: &ClusterState, repo: RepoId) -> u64 {
    state.repos.get(&repo).map_or(1, |repo| repo.next_number)
}
