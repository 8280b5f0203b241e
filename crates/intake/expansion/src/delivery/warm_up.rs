//! Makes up the event of a warm-up: a pull request or a branch that changes nothing (docs/adr/0090).

use std::sync::Arc;

use domain::{Event, EventKind, Repo, TrustLevel, VerifiedFacts};
use serde_json::{Value, json};
use workflow::contexts::RunFacts;

use super::payloads::with_repository;

/// `event` must have the commit that the git server has just named for its ref. Only that commit runs, so the event has
/// the trust level of a push to the ref.
pub(super) fn verify(event: &Event, repo: &Repo, default_ref: &str) -> VerifiedFacts {
    let is_protected = repo.protects(&event.git_ref, default_ref);
    VerifiedFacts {
        level: TrustLevel::decide(&Event::new(EventKind::Push), is_protected, None),
        is_protected,
        default_ref: default_ref.to_owned(),
        workflow_commit: event.commit.clone().into(),
        has_committed_actions: true.into(),
        has_token_aliases: true.into(),
        ..VerifiedFacts::none()
    }
}

/// Adds what the job sees of the event.
pub(super) fn complete(event: &mut Event, facts: &RunFacts, default_ref: &str) {
    let checkout = event.warm_up_checkout();
    let payload = match event.kind {
        EventKind::PullRequest => pull_request(event, &facts.repository),
        _ => json!({ "ref": checkout.git_ref, "before": event.commit, "after": event.commit }),
    };
    event.payload = with_repository(&payload.to_string(), facts, default_ref).unwrap_or_default();
    event.merge = Some(Arc::new(checkout)).into();
}

/// The head has no name, because somebody could create a branch of that name for the job to check out.
fn pull_request(event: &Event, repository: &str) -> Value {
    let side = |name: &str| json!({ "ref": name, "sha": event.commit, "repo": { "full_name": repository, "fork": false } });
    let base = side(event.git_ref.strip_prefix("refs/heads/").unwrap_or_default());
    let request =
        json!({ "number": 0, "state": "open", "draft": false, "labels": [], "head": side(""), "base": base });
    json!({ "action": "synchronize", "number": 0, "pull_request": request })
}

#[cfg(test)]
mod tests {
    use domain::WarmUpWork::{Job, Setup};
    use domain::{Condition, JobForm, WarmUp, WarmUpWork};
    use workflow::{ExpansionInput, NoFiles};

    use super::*;
    use crate::run_factory::RunFactory;

    const MAIN: &str = "refs/heads/main";

    /// Returns whether the job `key` is ready to run. `keys` are added to the job `test`.
    fn runs(kind: EventKind, on: &str, keys: &str, key: &str, work: WarmUpWork) -> bool {
        let rest = "runs-on: x, steps: [{ run: make }]";
        let text = format!(
            "on: {on}\njobs:\n  lint: {{ {rest} }}\n  gate: {{ environment: live, {rest} }}\n  test: {{ {keys} {rest} }}\n"
        );
        let warm_up = WarmUp { job: key.to_owned(), work, setup_millis: 0, is_for_forks: false.into() };
        let mut event = Event {
            git_ref: MAIN.to_owned(),
            base_ref: MAIN.to_owned(),
            commit: "a".repeat(40),
            warm_up: Some(Arc::new(warm_up)).into(),
            ..Event::new(kind)
        };
        let facts = RunFacts::default();
        complete(&mut event, &facts, MAIN);
        let changed = |_: &str| Some(Vec::new());
        let input = ExpansionInput {
            event: &event,
            only_path: "ci.yml",
            facts: &facts,
            files: &NoFiles,
            changed: &changed,
        };
        let file = ("ci.yml".to_owned(), text.into_bytes());
        let runs = workflow::expand(&[file], &input, &mut RunFactory);
        runs[0]
            .jobs
            .iter()
            .any(|job| job.key == key && job.form == JobForm::Job && job.condition != Condition::Never)
    }

    #[test]
    fn set_up_runs_unless_the_base_rules_its_job_out() {
        for (keys, key, wanted) in [
            ("", "test", true),
            ("", "added", false),
            ("strategy: { matrix: { v: [1, 2] } },", "test (2)", true),
            ("strategy: { matrix: { v: [1, 2] } },", "test (3)", false),
            ("needs: lint, if: \"github.event_name == 'pull_request'\",", "test", true),
            ("if: '!github.event.pull_request.draft',", "test", true),
            ("if: false,", "test", false),
            ("if: \"github.ref == 'refs/heads/main'\",", "test", true),
            ("needs: lint, if: \"needs.lint.outputs.code == 'true'\",", "test", true),
            ("needs: gate,", "test", true),
            ("concurrency: database,", "test", true),
        ] {
            let on = "{ pull_request: { branches: [main], paths: [src] } }";
            assert_eq!(runs(EventKind::PullRequest, on, keys, key, Setup), wanted, "{keys} {key}");
        }
    }

    #[test]
    fn set_up_needs_only_a_trigger_for_its_kind_of_event() {
        for (on, wanted) in [("push", true), ("{ push: { branches: [main] } }", true), ("release", false)] {
            assert_eq!(runs(EventKind::Push, on, "", "test", Setup), wanted, "{on}");
        }
    }

    #[test]
    fn whole_job_that_an_earlier_release_asks_for_gets_no_run() {
        assert!(!runs(EventKind::PullRequest, "pull_request", "", "test", Job));
    }
}
