//! Describes runs, jobs and artifacts in the form of GitHub's API.

use cluster_state::{ClusterState, RemovedFailure};
use common::text::rfc3339;
use domain::{
    ArtifactEntry, Event, EventKind, JobForm, JobId, JobSpec, JobState, Outcome, Repo, RepoId, Run, RunId,
    StepResult, Timestamp,
};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use workflow::contexts;

use crate::contexts::run_facts;

pub(super) struct Objects<'a> {
    pub state: &'a ClusterState,
    pub id: RepoId,
    pub repo: &'a Repo,
    /// The repository's `owner/name` in the forge.
    pub name: &'a str,
    /// The repository's `actions` in the API, as the job reaches it.
    pub actions_url: String,
    pub pages_url: &'a str,
}

/// Returns a number with 48 bits, which is exact in JavaScript.
fn number_for(text: &str) -> u64 {
    Sha256::digest(text).iter().take(6).fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// Returns the id of the workflow at this path.
#[must_use]
pub fn workflow_id(path: &str) -> u64 {
    number_for(path)
}

/// Returns a job's id in GitHub's API.
#[must_use]
pub fn job_id(job: JobId) -> u64 {
    number_for(&job.to_string())
}

/// Returns `runner.name`. A runner of GitHub has one job at a time, so jobs find themselves by this name.
pub(crate) fn runner_name(node: &str, job: JobId) -> String {
    format!("{node}-{}", job_id(job))
}

/// Returns GitHub's name of an outcome.
#[must_use]
pub fn conclusion(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Succeeded => "success",
        Outcome::Cancelled => "cancelled",
        Outcome::Skipped => "skipped",
        Outcome::TimedOut => "timed_out",
        Outcome::Failed | Outcome::Lost => "failure",
    }
}

/// The runs of early releases have ids that are no numbers.
fn id_value(text: &str) -> Value {
    text.parse::<u64>().map_or_else(|_| json!(text), |number| json!(number))
}

fn time(at: Timestamp) -> Option<String> {
    (at.0 > 0).then(|| rfc3339(at.0))
}

impl Objects<'_> {
    fn run_id(&self, id: RunId, run: &Run) -> Value {
        id_value(&run.github_id(id, self.state.first_runs.get(&id)))
    }

    fn repository_id(&self) -> u64 {
        crate::contexts::repository_id(self.id, self.repo)
    }

    pub(super) fn run_status(&self, id: RunId, run: &Run) -> &'static str {
        match run.outcome {
            Some(_) => "completed",
            None if self.state.unapproved.contains(&id) => "waiting",
            None if self.state.jobs_of(id).any(|(_, job)| job.attempts > 0) => "in_progress",
            None => "queued",
        }
    }

    pub(super) fn workflow(&self, path: &str) -> Value {
        let mut listed =
            self.state.triggers.get(&self.id).into_iter().flat_map(|triggers| triggers.workflows.iter());
        let name = listed.find(|workflow| workflow.path == path).map_or(path, |workflow| &workflow.name);
        let url = format!("{}/workflows/{}", self.actions_url, workflow_id(path));
        json!({ "id": workflow_id(path), "name": name, "path": path, "state": "active", "url": url })
    }

    fn repository(&self) -> Value {
        let (owner, name) = self.name.rsplit_once('/').unwrap_or_default();
        json!({ "id": self.repository_id(), "name": name, "full_name": self.name, "owner": { "login": owner }, "url": self.actions_url.strip_suffix("/actions") })
    }

    /// Adds the fields that follow from a run's ids and path.
    fn complete_run(&self, mut run: Value, id: RunId, github_id: &str, attempt: u32, path: &str) -> Value {
        let url = format!("{}/runs/{github_id}", self.actions_url);
        run["id"] = id_value(github_id);
        run["run_attempt"] = json!(attempt);
        run["path"] = json!(path);
        run["workflow_id"] = json!(workflow_id(path));
        run["workflow_url"] = json!(format!("{}/workflows/{}", self.actions_url, workflow_id(path)));
        run["html_url"] = json!(format!("{}/runs/{id}", self.pages_url));
        for part in ["jobs", "logs", "cancel", "rerun", "artifacts"] {
            run[format!("{part}_url")] = json!(format!("{url}/{part}"));
        }
        run["previous_attempt_url"] = json!((attempt > 1).then(|| format!("{url}/attempts/{}", attempt - 1)));
        run["url"] = json!(url);
        run["repository"] = self.repository();
        run
    }

    pub(super) fn run(&self, id: RunId, run: &Run) -> Value {
        let facts = run_facts(self.state, None, id, run, self.state.first_runs.get(&id));
        let event = &run.event;
        // Actions compare the two repositories to keep the artifacts of forks out.
        let head_repository = match is_of_fork(event) {
            true => {
                json!({ "full_name": contexts::text_at(&contexts::payload(event), &["pull_request", "head", "repo", "full_name"]) })
            }
            false => self.repository(),
        };
        let pull_request = event.pull_request().filter(|_| !is_of_fork(event)).map(|request| {
            let base = event.base_ref.trim_start_matches("refs/heads/");
            json!({ "number": request.number, "head": { "ref": request.branch, "sha": event.commit }, "base": { "ref": base } })
        });
        let own = json!({
            "name": &*run.name,
            "display_title": run.display_title(),
            "run_number": facts.run_number,
            "event": event.kind.as_str(),
            "status": self.run_status(id, run),
            "conclusion": run.outcome.map(conclusion),
            "head_branch": head_branch(event),
            "head_sha": event.commit,
            "head_commit": { "id": event.commit, "message": event.title },
            "pull_requests": Vec::from_iter(pull_request),
            "actor": { "login": facts.sender_name.as_ref().unwrap_or(&event.sender) },
            "triggering_actor": { "login": facts.rerun_by.as_ref().or(facts.sender_name.as_ref()).unwrap_or(&event.sender) },
            "created_at": time(self.state.first_created_at(id)),
            "run_started_at": time(run.created_at),
            "updated_at": time(run.finished_at.max(run.created_at)),
            "head_repository": head_repository,
        });
        self.complete_run(own, id, &facts.run_id, facts.run_attempt, &run.path)
    }

    /// Has the fields of any run. Its title, its sender and its end were removed with it.
    pub(super) fn removed_run(&self, failure: RemovedFailure<'_>) -> Value {
        let RemovedFailure { commit, result } = failure;
        let history = self.state.ref_history(self.id, &result.git_ref);
        let own_branch = history.map(|history| &*history.branch).filter(|branch| !branch.is_empty());
        let may_be_fork = result.event.builds_pull_request() && own_branch.is_none();
        let head_repository = if may_be_fork { json!({ "full_name": "" }) } else { self.repository() };
        let own = json!({
            "name": &*result.name,
            "display_title": "Removed run",
            "run_number": result.github_run_number,
            "event": result.event.as_str(),
            "status": "completed",
            "conclusion": conclusion(result.outcome.unwrap_or(Outcome::Failed)),
            "head_branch": short_ref(own_branch.unwrap_or(&result.git_ref)),
            "head_sha": commit,
            "head_commit": { "id": commit, "message": "" },
            "pull_requests": [],
            "actor": { "login": "" },
            "triggering_actor": { "login": "" },
            "created_at": time(result.first.timestamp()),
            "run_started_at": time(result.id.timestamp()),
            "updated_at": time(result.id.timestamp()),
            "head_repository": head_repository,
        });
        let github_id = result.first.numeric().unwrap_or_default().to_string();
        self.complete_run(own, result.id, &github_id, result.github_run_attempt, &result.path)
    }

    /// Returns a job's name after those of the jobs that call its workflow, as in `Release / Build`.
    fn job_name(&self, id: JobId) -> Option<String> {
        let mut job = self.state.jobs.get(&id)?;
        let mut named = vec![job];
        while let Some(group) = job.group.and_then(|index| self.state.jobs.get(&JobId { index, ..id })) {
            // The member of a matrix has the matrix's name already, and its key goes on with a space.
            if job.key.strip_prefix(&*group.key).is_some_and(|rest| rest.starts_with('/')) {
                named.push(group);
            }
            job = group;
        }
        let names = named.iter().rev().map(|job| match &*job.name {
            "" => job.key.rsplit('/').next().unwrap_or_default(),
            name => name,
        });
        Some(Vec::from_iter(names).join(" / "))
    }

    /// Returns None for a matrix or a called workflow, of which GitHub lists only the members.
    pub(super) fn job(&self, id: JobId) -> Option<Value> {
        let job = self.state.jobs.get(&id).filter(|job| !matches!(job.form, JobForm::Group { .. }))?;
        let run = self.state.runs.get(&id.run)?;
        let attempt = self.state.attempts.get(&job.attempt_id(id));
        let spec = attempt.and_then(|_| self.state.job_spec::<JobSpec>(id).ok()?);
        let step = |(index, step): (usize, &StepResult)| {
            let written =
                spec.as_ref().and_then(|spec| spec.steps.get(index)).map_or("", |written| &written.name);
            let running = if step.started_at.0 > 0 { "in_progress" } else { "queued" };
            json!({
                "number": index + 1,
                "name": if step.name.is_empty() { written } else { &step.name },
                "status": if step.outcome.is_some() { "completed" } else { running },
                "conclusion": step.outcome.map(conclusion),
                "started_at": time(step.started_at),
                "completed_at": time(step.finished_at),
            })
        };
        let node = attempt.and_then(|attempt| self.state.last_name_of(attempt.node));
        Some(json!({
            "id": job_id(id),
            "run_id": self.run_id(id.run, run),
            "run_attempt": self.state.github_run_attempt(id.run),
            "workflow_name": &*run.name,
            "name": self.job_name(id),
            "head_branch": head_branch(&run.event),
            "head_sha": run.event.commit,
            "status": match job.state {
                JobState::Finished(_) => "completed",
                JobState::Placed | JobState::Running => "in_progress",
                JobState::Held => "waiting",
                _ => "queued",
            },
            "conclusion": job.outcome().map(conclusion),
            "created_at": time(run.created_at),
            "started_at": time(job.started_at.max(run.created_at)),
            "completed_at": time(job.finished_at),
            "labels": Vec::from_iter(job.labels.iter()),
            "runner_name": node.map(|node| runner_name(node.as_str(), id)),
            "run_url": format!("{}/runs/{}", self.actions_url, run.github_id(id.run, self.state.first_runs.get(&id.run))),
            "steps": Vec::from_iter(attempt.iter().flat_map(|attempt| attempt.steps.iter().enumerate()).map(step)),
            "url": format!("{}/jobs/{}", self.actions_url, job_id(id)),
            "html_url": format!("{}/jobs/{id}", self.pages_url),
        }))
    }

    /// Has no digest, because a download is a zip that was built again.
    pub(super) fn artifact(&self, id: RunId, name: &str, entry: &ArtifactEntry) -> Option<Value> {
        let run = self.state.runs.get(&id)?;
        let url = format!("{}/artifacts/{}", self.actions_url, entry.id);
        Some(json!({
            "id": entry.id,
            "name": name,
            "size_in_bytes": entry.pack.stored_bytes(),
            "expired": false,
            "created_at": time(entry.created_at),
            "updated_at": time(entry.created_at),
            "expires_at": entry.expires_at.and_then(time),
            "archive_download_url": format!("{url}/zip"),
            "url": url,
            "workflow_run": {
                "id": self.run_id(id, run),
                "repository_id": self.repository_id(),
                "head_repository_id": (!is_of_fork(&run.event)).then(|| self.repository_id()),
                "head_branch": head_branch(&run.event),
                "head_sha": run.event.commit,
            },
        }))
    }
}

/// Returns `head_branch` as GitHub defines it: a pull request's head branch, or else the branch or tag name.
#[must_use]
pub fn head_branch(event: &Event) -> String {
    let git_ref = &event.git_ref;
    if event.kind.builds_pull_request() || event.kind == EventKind::PullRequestTarget {
        let head = contexts::text_at(&contexts::payload(event), &["pull_request", "head", "ref"]);
        return if head.is_empty() { git_ref.clone() } else { head };
    }
    short_ref(git_ref).to_owned()
}

fn short_ref(git_ref: &str) -> &str {
    let named = ["refs/heads/", "refs/tags/"].into_iter().find_map(|kind| git_ref.strip_prefix(kind));
    named.unwrap_or(git_ref)
}

/// Also holds for a `pull_request_target` run, which builds the repository's own code but has the fork's branch as its head.
fn is_of_fork(event: &Event) -> bool {
    let repo =
        |side| contexts::text_at(&contexts::payload(event), &["pull_request", side, "repo", "full_name"]);
    event.has_foreign_head() || event.kind == EventKind::PullRequestTarget && repo("head") != repo("base")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_run_of_a_fork_has_a_foreign_head() {
        for (head, expected) in [("eve/app", true), ("acme/app", false)] {
            let side = |name| json!({ "repo": { "full_name": name } });
            let payload =
                json!({ "pull_request": { "head": side(head), "base": side("acme/app") } }).to_string();
            assert_eq!(is_of_fork(&Event { payload, ..Event::new(EventKind::PullRequestTarget) }), expected);
        }
    }

    #[test]
    fn head_branch_is_found_for_each_event() {
        let at = |kind, git_ref: &str, payload: &str| {
            head_branch(&Event {
                git_ref: git_ref.to_owned(),
                payload: payload.to_owned(),
                ..Event::new(kind)
            })
        };
        assert_eq!(at(EventKind::Push, "refs/heads/feature/x", ""), "feature/x");
        assert_eq!(at(EventKind::Push, "refs/tags/v1", ""), "v1");
        let payload = r#"{"pull_request":{"head":{"ref":"topic"}}}"#;
        assert_eq!(at(EventKind::PullRequest, "refs/pull/7/head", payload), "topic");
        assert_eq!(at(EventKind::PullRequest, "refs/pull/7/head", ""), "refs/pull/7/head");
    }
}
