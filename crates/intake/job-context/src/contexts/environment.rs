//! Builds a job's environment variables: first those from the workflow file, then GitHub's documented
//! variables and their `CI_*` aliases. The file cannot override GitHub's variables, except for `CI`. The
//! values never pass through a shell.

use std::collections::BTreeMap;

use domain::JobSpec;

use super::JobFacts;
use crate::contexts;

/// The workspace is available at this path in every job's container.
pub const WORKSPACE: &str = "/workspace";
/// Fields of the `github` context that are also exported as `GITHUB_*` and `CI_*` environment variables.
const GITHUB_VARIABLES: [&str; 27] = [
    "ACTOR",
    "ACTOR_ID",
    "API_URL",
    "BASE_REF",
    "EVENT_NAME",
    "EVENT_PATH",
    "GRAPHQL_URL",
    "HEAD_REF",
    "JOB",
    "REF",
    "REF_NAME",
    "REF_PROTECTED",
    "REF_TYPE",
    "REPOSITORY",
    "REPOSITORY_ID",
    "REPOSITORY_OWNER",
    "REPOSITORY_OWNER_ID",
    "RUN_ATTEMPT",
    "RUN_ID",
    "RUN_NUMBER",
    "SERVER_URL",
    "SHA",
    "TRIGGERING_ACTOR",
    "WORKFLOW",
    "WORKFLOW_REF",
    "WORKFLOW_SHA",
    "WORKSPACE",
];

/// Builds the environment of a job's container. Includes the workflow file's variables only if the job does
/// not use expressions. Otherwise those variables are set per step.
#[must_use]
pub fn job_environment(spec: &JobSpec, facts: JobFacts<'_>) -> BTreeMap<String, String> {
    let mut environment: BTreeMap<_, _> =
        if spec.expressions { BTreeMap::new() } else { spec.env.iter().cloned().collect() };
    environment.entry("CI".to_owned()).or_insert_with(|| "true".to_owned());
    environment.extend(self::fixed_variables(facts));
    environment
}

/// Builds the environment variables that steps cannot override.
#[must_use]
pub fn fixed_variables(facts: JobFacts<'_>) -> BTreeMap<String, String> {
    let fixed = [("TROUPE", "true"), ("GITHUB_ACTIONS", "true")];
    let mut environment: BTreeMap<_, _> =
        fixed.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let github = contexts::github(&facts);
    for name in GITHUB_VARIABLES {
        let value = github.get(&name.to_ascii_lowercase()).map(|value| value.as_text().to_string());
        let value = value.unwrap_or_default();
        if !value.is_empty() {
            environment.insert(format!("CI_{name}"), value.clone());
        }
        // Omit empty values, so that programs do not use an empty URL. `BASE_REF` and `HEAD_REF` are the
        // exception: GitHub sets them to empty strings outside pull requests.
        if !value.is_empty() || matches!(name, "BASE_REF" | "HEAD_REF") {
            environment.insert(format!("GITHUB_{name}"), value);
        }
    }
    // `CI_RUN_ID` is Troupe's run id, not GitHub's numeric form, because programs compare it with ids from
    // the API.
    let run = facts.first.map_or(facts.attempt.job.run, |first| first.full_rerun.unwrap_or(first.id));
    environment.insert("CI_RUN_ID".to_owned(), run.to_string());
    let runner = contexts::runner(&facts);
    let runner = runner.iter().map(|(name, value)| (name.to_ascii_uppercase(), value.as_text().to_string()));
    environment.extend(runner.map(|(name, value)| (format!("RUNNER_{name}"), value)));
    environment
}

#[cfg(test)]
mod tests {
    use super::*;
    use domain::{AttemptId, Event, EventKind, FirstRun, JobId, Run, RunId, RunKind, Timestamp};

    #[test]
    fn workflow_file_adds_variables_and_cannot_change_the_documented_ones() {
        let event = Event {
            kind: EventKind::Push,
            git_ref: "refs/heads/feature/x".to_owned(),
            commit: "c".repeat(40),
            before: String::new(),
            sender: "ada".to_owned(),
            title: "$(rm -rf /)".to_owned(),
            ..Event::new(EventKind::Push)
        };
        let kind = RunKind {
            repo: None,
            delivery: None,
            rerun_of: Some(RunId(9)),
            rerun_by: Some("token:bob".into()),
            name: "build".into(),
            title: "".into(),
            declared: 1,
            concurrency: None,
            path: "".into(),
            event: event.into(),
            jobs: 1,
            error: None,
            has_github_id_and_paths: false.into(),
            rollback: None.into(),
        };
        let run = Run {
            kind: kind.into(),
            number: 12,
            open_jobs: 1,
            created_at: Timestamp(1),
            finished_at: Timestamp(0),
            outcome: None,
            cancel_requested: false,
            counted: 0.into(),
            is_cancel_forced: false.into(),
        };
        let env = [("GITHUB_SHA", "forged"), ("CI", "no"), ("MINE", "1")];
        let spec = JobSpec {
            env: env.map(|(k, v)| (k.to_owned(), v.to_owned())).into(),
            timeout_seconds: 1,
            ..JobSpec::default()
        };
        let attempt = AttemptId { job: JobId { run: RunId(1), index: 0 }, number: 2 };
        let state = cluster_state::ClusterState::default();
        let facts = JobFacts {
            state: &state,
            run: &run,
            first: None,
            job: "test",
            attempt,
            repo: None,
            node: "n1",
            platform: contexts::Platform::OF_CONTAINERS,
            workspace: WORKSPACE,
            event_path: "/troupe/event.json",
            temp: "/troupe/temp",
            debug: false,
            api_url: None,
        };
        let found = job_environment(&spec, facts);
        for (name, wanted) in [
            ("CI", "no"),
            ("MINE", "1"),
            ("GITHUB_SHA", "c".repeat(40).as_str()),
            ("CI_SHA", "c".repeat(40).as_str()),
            ("GITHUB_REF_NAME", "feature/x"),
            ("GITHUB_REF_TYPE", "branch"),
            ("GITHUB_REF_PROTECTED", "false"),
            ("GITHUB_RUN_NUMBER", "12"),
            ("GITHUB_RUN_ATTEMPT", "2"),
            ("GITHUB_JOB", "test"),
            ("GITHUB_HEAD_REF", ""),
            ("GITHUB_ACTOR", "ada"),
            ("GITHUB_TRIGGERING_ACTOR", "token:bob"),
            ("RUNNER_NAME", "n1"),
        ] {
            assert_eq!(found.get(name).map(String::as_str), Some(wanted), "{name}");
        }
        assert!(found.values().all(|value| !value.contains("rm -rf")));
        for (full_rerun, wanted) in [(None, RunId(7)), (Some(RunId(8)), RunId(8))] {
            let first = FirstRun { id: RunId(7), number: 3, attempts: 1, full_rerun: full_rerun.into() };
            let found = job_environment(&spec, JobFacts { first: Some(&first), ..facts });
            assert_eq!((&found["CI_RUN_ID"], &*found["CI_RUN_ATTEMPT"]), (&wanted.to_string(), "3"));
        }
        let without = JobSpec { env: Vec::new(), ..spec };
        assert_eq!(job_environment(&without, facts).get("CI").map(String::as_str), Some("true"));
    }
}
