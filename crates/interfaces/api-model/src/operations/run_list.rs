//! Declares the operations for the list of runs.

use crate::declaration::operation;
use crate::declaration::parameters::{LIMIT, Parameter, RUN_CURSOR, Values, any_text, one_of, text};
use crate::dto::RunView;
use crate::dto::names::{EVENTS, REPO_NAME, RUN_OUTCOMES};
use crate::page::Page;

operation! {
    /// List runs, newest first, without their jobs
    ListRuns: GET "/v1/runs",
    access: Read,
    limited_tokens: true,
    public: true,
    tag: "runs",
    query: {
        limit: usize = LIMIT,
        cursor: String = RUN_CURSOR,
        repo: String = text("Return only runs of this repository.", REPO_NAME, "team/app"),
        outcome: String = one_of(
            "Return only runs with this outcome; `open` selects those that have not ended.",
            &RUN_OUTCOMES,
        ),
        branch: String = any_text("Return only runs for this branch, tag or full ref, and those of the branch's pull requests. Leaves out trials.", "main"),
        event: String = one_of("Return only runs that this event caused. Leaves out trials.", EVENTS),
        sender: String = any_text(
            "Return only runs and reruns of this user of the forge, or of the token with this name. Ignores \
             case.",
            "ann",
        ),
        workflow: String = any_text(
            "Return only runs of the workflow with this name, path or file name. Ignores case.",
            "ci.yml",
        ),
        commit: String = text(
            "Return only runs whose commit begins with this.",
            "^[0-9A-Fa-f]{0,64}$",
            "c35efc2",
        ),
        number: u64 = Parameter::new(
            "Return only runs with this number. Each repository has its own numbers.",
            Values::Integer { min: 0, max: u64::MAX, default: None },
        ),
        github_run_number: u64 = Parameter::new(
            "Return only runs with this `github.run_number`, and their reruns. Each workflow has its own numbers.",
            Values::Integer { min: 0, max: u64::MAX, default: None },
        ),
        pull_request: u64 = Parameter::new(
            "Return only runs of the pull request with this number.",
            Values::Integer { min: 0, max: u64::MAX, default: None },
        ),
        created: String = any_text(
            "Return only runs created at `DATE`, `>DATE`, `>=DATE`, `<DATE`, `<=DATE` or `FIRST..LAST`. A date is a \
             day in UTC, or a time as in RFC 3339.",
            ">=2026-03-01",
        ),
        id: String = text("Return only runs whose id begins with this.", "^[0-9A-Za-z]{0,26}$", "01J9ZC3V"),
        search: String = any_text(
            "Up to 100 words. Return only runs that match each of them: by title, workflow, branch, commit, pull \
             request, number, id, person, job, failed test, error or date. Ignores case.",
            "parser",
        ),
    },
    answer: Page<RunView> { 200 => "One page of runs." },
}
