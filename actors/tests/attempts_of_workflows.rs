//! Tests attempts of jobs with expressions, whose steps the node orders one by one, as plain processes and in real
//! containers.

use std::sync::Arc;

use attempt::work::{AttemptResult, Work};
use cluster_state::ClusterState;
use domain::{Action, AnnotationLevel, Event, JobId, JobSpec, Outcome, RepoId, StepSpec};
use job_context::job_secrets::{JobSecrets, SecretError};
use secrets::OpenError;

use crate::support;
use crate::support::rig::{FENCE, Kind, Rig, codes, run, spec};

fn pairs(list: &[(&str, &str)]) -> Vec<(String, String)> {
    list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn job(steps: Vec<StepSpec>) -> JobSpec {
    JobSpec { expressions: true, ..spec(steps) }
}

fn named(id: &str, script: &str) -> StepSpec {
    StepSpec { id: id.to_owned(), ..run(script) }
}

fn when(condition: &str, script: &str) -> StepSpec {
    StepSpec { condition: condition.to_owned(), ..run(script) }
}

fn outcomes(finished: &AttemptResult) -> Vec<Outcome> {
    finished.steps.iter().filter_map(|step| step.outcome).collect()
}

/// A job whose steps pass values to each other in every possible way.
fn telling() -> JobSpec {
    let mut inner = vec![
        named("in", "echo \"made=<$INPUT>\" >> $GITHUB_OUTPUT; echo path=${{ github.action_path }}"),
        run("echo \"inner ${{ steps.in.outputs.made }} $OUTER\""),
    ];
    inner[0].env = pairs(&[("INPUT", "${{ inputs.who }}")]);
    let composite = StepSpec {
        id: "act".to_owned(),
        env: pairs(&[("OUTER", "outer")]),
        action: Action::Composite {
            path: "act".to_owned(),
            inputs: pairs(&[("who", "${{ steps.first.outputs.name }}")]),
            steps: inner,
            outputs: pairs(&[("made", "${{ steps.in.outputs.made }}")]),
            source: None.into(),
        },
        ..StepSpec::default()
    };
    let first = r##"echo "name=a b" >> $GITHUB_OUTPUT
printf 'LINES<<E\none\ntwo\nE\nGITHUB_JOB=forged\n' >> $GITHUB_ENV
mkdir bin; printf '#!/bin/sh\necho tool\n' > bin/tool; chmod +x bin/tool; echo "$PWD/bin" >> $GITHUB_PATH
echo "# Summary" >> $GITHUB_STEP_SUMMARY
test -f $GITHUB_EVENT_PATH && test -d $RUNNER_TEMP && echo facts"##;
    let second =
        "tool; echo \"$LINES\" \"$JOBS\" ${{ env.STEP }} $GITHUB_JOB ${{ hashFiles('bin/*') != '' }}";
    let mut steps = vec![
        named("first", first),
        StepSpec { env: pairs(&[("STEP", "${{ env.JOBS }}-step")]), ..run(second) },
        composite,
        run("echo '${{ steps.act.outputs.made }}'"),
    ];
    if let Action::Run { shell, .. } = &mut steps[3].action {
        shell.clear();
    }
    let mut job = job(steps);
    job.id = "telling".to_owned();
    job.env = pairs(&[("JOBS", "${{ github.job }}")]);
    job.outputs = pairs(&[("told", "${{ steps.act.outputs.made }}")]);
    job
}

async fn told(kind: Kind, number: u64) {
    let rig = Rig::new(kind, number, &telling());
    let workspace = rig.workspace(kind);
    let finished = rig.finish().await;
    let text = rig.output().await;
    assert_eq!(finished.outcome, Outcome::Succeeded, "{finished:?}\n{text}");
    let wanted = format!(
        "facts\ntool\none\ntwo telling telling-step telling true\npath={workspace}/act\ninner <a b> outer\n<a b>\n"
    );
    assert_eq!(text, wanted);
    assert_eq!(finished.outputs, pairs(&[("told", "<a b>")]));
    assert_eq!(codes(&finished).len(), 4);
    let summary: Vec<_> =
        finished.artifacts.iter().map(|a| (a.name.as_str(), a.path.as_str(), a.size)).collect();
    assert_eq!(summary, [(".summary", "step-1.md", 10)]);
    rig.work.clean(rig.attempt, FENCE).await;
    assert!(!rig.file("journal").exists(), "it may hold secrets");
}

#[tokio::test]
async fn steps_pass_values_to_each_other_as_processes() {
    told(Kind::Processes, 101).await;
}

#[tokio::test]
async fn steps_pass_values_to_each_other_in_a_container() {
    told(Kind::Containers, 102).await;
}

#[tokio::test]
async fn masks_and_annotations_in_output_take_effect() {
    let script = r##"echo "::add-mask::tok-en value"
printf 'the tok-'; sleep 0.1; echo 'en value'
echo "dG9rLWVuIHZhbHVl $(printf 'user:tok-en value' | base64)" >&2
echo "::warning file=a.rs,line=3::the tok-en value"
echo "::debug::hidden"
echo "::set-output name=old::way""##;
    let steps = vec![named("first", script), run("echo tok-en value ${{ steps.first.outputs.old }}")];
    let rig = Rig::new(Kind::Containers, 103, &job(steps));
    let finished = rig.finish().await;
    let text = rig.output().await;
    assert_eq!(finished.outcome, Outcome::Succeeded, "{text}");
    assert!(!text.contains("tok-en") && !text.contains("dG9rLWVu") && !text.contains("hidden"), "{text}");
    assert!(text.contains("the ***\n") && text.ends_with("*** way\n"), "{text}");
    let [said] = finished.annotations.as_slice() else { panic!("{:?}", finished.annotations) };
    assert_eq!(
        (said.level, said.message.as_str(), said.file.as_str()),
        (AnnotationLevel::Warning, "the ***", "a.rs")
    );
    let log = std::fs::read(rig.file("log")).unwrap();
    assert!(!log.windows(6).any(|bytes| bytes == b"tok-en"), "it was stored");
}

#[tokio::test]
async fn secrets_are_available_and_never_shown() {
    let script = "echo \"$TOKEN ${{ secrets.KEY }}\"; echo x=$TOKEN >> $GITHUB_OUTPUT; exit 3";
    let step = StepSpec { env: pairs(&[("TOKEN", "${{ secrets.TOKEN }}")]), ..named("a", script) };
    let second = StepSpec { at: (1, 1), ..when("always()", "${{ fromJSON(secrets.TOKEN) }}") };
    let mut job = job(vec![step, second]);
    job.outputs = pairs(&[("x", "<${{ steps.a.outputs.x }}>"), ("y", "told")]);
    let mut rig = Rig::new(Kind::Processes, 109, &job);
    rig.pushed_to("https://forge.example/team/demo".to_owned(), &job);
    let rig = rig.with_secrets(&[("TOKEN", "hunter2!"), ("KEY", "line one\nline two")]);
    let finished = rig.finish().await;
    let text = rig.output().await;
    assert!(
        text.starts_with("*** ***\n") && !text.contains("hunter2") && !text.contains("line one"),
        "{text}"
    );
    assert_eq!(finished.outputs, pairs(&[("y", "told")]), "{finished:?}");
    assert!(text.contains("the output x is not passed"), "{text}");
    assert!(!format!("{finished:?}").contains("hunter2"), "{finished:?}");
}

#[tokio::test]
async fn undecryptable_secret_fails_only_the_jobs_that_use_it() {
    let given = |_: &ClusterState, _: RepoId, _: JobId, _: &Event| {
        let (name, repo) = ("GONE".to_owned(), "team/demo".to_owned());
        let gone = SecretError::Sealed { name: name.clone(), repo, source: OpenError::UnknownKey };
        let repository = [("TOKEN".to_owned(), Ok("hunter2!".to_owned())), (name, Err(gone))].into();
        JobSecrets { repository, ..JobSecrets::default() }
    };
    for (number, script, wanted) in [
        (121, "test '${{ secrets.TOKEN }}' = hunter2!", Outcome::Succeeded),
        (122, "echo ${{ secrets.GONE }}", Outcome::Failed),
        (123, "echo ${{ secrets['gone'] != '' }}", Outcome::Failed),
        (124, "echo '${{ toJSON(secrets) }}'", Outcome::Failed),
    ] {
        let job = job(vec![run(script)]);
        let mut rig = Rig::new(Kind::Processes, number, &job);
        rig.pushed_to("https://forge.example/team/demo".to_owned(), &job);
        let rig = rig.with_secret_source(Arc::new(given));
        let finished = rig.finish().await;
        assert_eq!(finished.outcome, wanted, "{script}: {finished:?}");
        let why =
            "failed to open the secret GONE of team/demo: sealed with a key that this node does not have";
        assert_eq!(finished.reason.contains(why), wanted == Outcome::Failed, "{script}: {finished:?}");
    }
}

#[tokio::test]
async fn failures_are_visible_to_later_steps_and_reported_with_their_position() {
    use Outcome::{Failed, Skipped, Succeeded};
    let may_fail = StepSpec { continue_on_error: "true".to_owned(), ..named("may", "exit 3") };
    let bad = StepSpec { at: (7, 5), ..run("echo ${{ fromJSON('nonsense') }}") };
    let steps = vec![
        may_fail,
        run("echo ${{ steps.may.outcome }} ${{ steps.may.conclusion }}"),
        bad,
        run("echo never"),
        when("failure()", "echo after ${{ job.status }}"),
    ];
    let rig = Rig::new(Kind::Processes, 104, &job(steps));
    let finished = rig.finish().await;
    assert_eq!(outcomes(&finished), [Failed, Succeeded, Failed, Skipped, Succeeded], "{finished:?}");
    assert!(finished.reason.contains(":7:5: run: "), "{}", finished.reason);
    let text = rig.output().await;
    assert!(text.starts_with("failure success\ntroupe: ") && text.ends_with("after failure\n"), "{text}");
}

#[tokio::test]
async fn job_environment_error_fails_without_a_container() {
    let mut job = job(vec![run("true")]);
    job.env = pairs(&[("A", "${{ fromJSON('nonsense') }}")]);
    let rig = Rig::new(Kind::Processes, 105, &job);
    let finished = rig.finish().await;
    assert_eq!((finished.outcome, outcomes(&finished)), (Outcome::Failed, vec![Outcome::Skipped]));
    assert!(finished.reason.contains("env.A"), "{}", finished.reason);
}

#[tokio::test]
async fn steps_with_matching_conditions_run_after_a_cancel() {
    let steps = vec![
        run("echo > ready; exec sleep 600"),
        run("echo never"),
        when("cancelled()", "echo cancelled ${{ job.status }}"),
        when("always()", "echo always"),
        when("failure()", "echo never"),
    ];
    let rig = Rig::new(Kind::Containers, 106, &job(steps));
    let mut running = rig.begin(false);
    rig.appears("workspace/ready").await;
    running.cancel.cancel();
    let finished = running.end().await;
    use Outcome::{Cancelled, Skipped, Succeeded};
    assert_eq!(finished.outcome, Cancelled, "{finished:?}");
    assert_eq!(outcomes(&finished), [Cancelled, Skipped, Succeeded, Succeeded, Skipped]);
    assert_eq!(rig.output().await, "cancelled cancelled\nalways\n");
}

/// The node dies while the second step runs, and that step ends before the node restarts. The restarted node
/// then orders the third step.
#[tokio::test]
async fn restarted_node_continues_with_the_right_step() {
    let second = "echo ::add-mask::hid-den; echo > ready; while [ ! -e stop ]; do sleep 0.02; done; \
                  echo hid-den; echo y=2 >> $GITHUB_OUTPUT; echo > over";
    let steps = vec![
        named("a", "echo x=1 >> $GITHUB_OUTPUT; echo V=v >> $GITHUB_ENV; echo 1 > one"),
        named("b", second),
        run("echo ${{ steps.a.outputs.x }}${{ steps.b.outputs.y }}$V ${{ hashFiles('one') != '' }} hid-den"),
    ];
    let mut job = job(steps);
    job.outputs = pairs(&[("all", "${{ steps.a.outputs.x }}${{ steps.b.outputs.y }}")]);
    let mut rig = Rig::new(Kind::Containers, 107, &job);
    let running = rig.begin(false);
    rig.appears("workspace/ready").await;
    drop(running);
    std::fs::write(rig.file("workspace/stop"), "").unwrap();
    rig.appears("workspace/over").await;
    rig.restart();
    let mut running = rig.begin(true);
    let finished = running.end().await;
    let text = rig.output().await;
    assert_eq!(finished.outcome, Outcome::Succeeded, "{finished:?}\n{text}");
    assert_eq!(text, "::add-mask::***\n***\n12v true ***\n");
    assert_eq!(finished.outputs, pairs(&[("all", "12")]));
    assert_eq!(codes(&finished), [(Some(0), Some(Outcome::Succeeded)); 3]);
}

/// The node dies inside an action that an earlier step wrote, while a step runs in the background.
#[tokio::test]
async fn restarted_node_continues_a_late_action_and_a_background_step() {
    let wait = "until [ -e stop ]; do sleep 0.02; done";
    let scripts = [format!("echo >action.yml; touch ready; {wait}"), "echo second".to_owned()];
    let steps = scripts.map(|script| serde_json::json!({ "shell": "sh", "run": script }));
    let action = serde_json::json!({ "runs": { "using": "composite", "steps": steps } });
    let late = domain::DeferredAction::InWorkspace {
        path: String::new(),
        with: Vec::new(),
        digest: None,
        locked: None,
    };
    let beside = format!("echo early; {wait}; echo x=1 >>$GITHUB_OUTPUT; touch over");
    let steps = vec![
        StepSpec { background: true.into(), ..named("beside", &beside) },
        run(&format!("echo '{action}' >action.yml")),
        StepSpec { late: Some(Box::new(late)).into(), ..run("exit 1") },
        StepSpec { action: Action::Wait { steps: vec![0], cancel: false }, ..StepSpec::default() },
        run("echo ${{ steps.beside.outputs.x }}"),
    ];
    let mut rig = Rig::new(Kind::Containers, 130, &job(steps));
    let running = rig.begin(false);
    rig.appears("workspace/ready").await;
    drop(running);
    std::fs::write(rig.file("workspace/stop"), "").unwrap();
    rig.appears("workspace/over").await;
    rig.restart();
    let finished = rig.begin(true).end().await;
    let text = rig.output().await;
    assert_eq!((finished.outcome, text.as_str()), (Outcome::Succeeded, "second\nearly\n1\n"), "{finished:?}");
}

/// Prints how long the init waits for its node between steps. Checks no limit, because machines differ.
#[tokio::test]
async fn time_between_steps_is_printed() {
    let rig = Rig::new(Kind::Containers, 108, &job(vec![run("true"); 20]));
    let finished = rig.finish().await;
    assert_eq!(finished.outcome, Outcome::Succeeded, "{finished:?}");
    let (first, last) = (&finished.steps[0], &finished.steps[19]);
    let ran: u64 = finished.steps.iter().map(|step| step.finished_at.0 - step.started_at.0).sum();
    let all = last.finished_at.0 - first.started_at.0;
    println!(
        "20 steps took {all} ms, of which their processes ran {ran} ms and their init waited {} ms",
        all - ran
    );
}

#[tokio::test]
async fn action_timeout_ends_its_current_step_and_skips_the_rest() {
    let inner = vec![run("echo first"), run("echo second; exec sleep 600"), when("always()", "echo never")];
    let action = Action::Composite {
        path: "act".to_owned(),
        inputs: Vec::new(),
        steps: inner,
        outputs: Vec::new(),
        source: None.into(),
    };
    let limited = StepSpec { timeout_minutes: "0.05".to_owned(), action, ..StepSpec::default() };
    let spec = job(vec![limited, run("echo no"), when("always()", "echo after ${{ job.status }}")]);
    let rig = Rig::new(Kind::Processes, 98, &spec);
    let finished = rig.finish().await;
    assert_eq!(
        outcomes(&finished),
        [Outcome::TimedOut, Outcome::Skipped, Outcome::Succeeded],
        "{finished:?}"
    );
    assert_eq!(finished.reason, "step 1 timed out");
    assert_eq!(rig.output().await, "first\nsecond\nafter failure\n");
}

/// Hashing a huge file must not delay a cancel.
#[tokio::test]
async fn job_can_be_cancelled_while_its_files_are_hashed() {
    let steps = vec![
        run("echo '<${{ hashFiles('none') }}>'; truncate -s 15T x.lock"),
        run("echo ${{ hashFiles('x.lock') }}"),
        when("always()", "echo 'after <${{ hashFiles('none') }}>'"),
    ];
    let rig = Rig::new(Kind::Processes, 117, &job(steps));
    let rig = rig.graceful();
    let mut running = rig.begin(false);
    let first =
        |told: &attempt::work::AttemptProgress| told.steps.first().is_some_and(|step| step.outcome.is_some());
    tokio::time::timeout(support::PATIENCE, running.told.wait_for(first)).await.unwrap().unwrap();
    running.cancel.cancel();
    let finished = running.end().await;
    assert_eq!(finished.outcome, Outcome::Cancelled, "{}", finished.reason);
    let text = rig.output().await;
    assert_eq!(text, "<>\nafter <>\n");
}

/// Row 35.
#[tokio::test]
async fn job_with_too_much_to_mask_fails_before_revealing_it() {
    let script =
        "for n in $(seq 501); do echo ::add-mask::value-$n; done; echo now value-501; exec sleep 600";
    let rig = Rig::new(Kind::Processes, 119, &job(vec![run(script)]));
    let finished = rig.finish().await;
    assert_eq!(finished.outcome, Outcome::Failed, "{}", finished.reason);
    assert!(finished.reason.contains("more than 500 values (add-mask)"), "{}", finished.reason);
    assert!(!rig.output().await.contains("now value"));
    let big: &'static str = "secret ".repeat(1 << 20).leak();
    let never = job(vec![run("echo never")]);
    let mut rig = Rig::new(Kind::Processes, 120, &never);
    rig.pushed_to("https://forge.example/team/demo".to_owned(), &never);
    let rig = rig.with_secrets(vec![("BIG", big)].leak());
    let finished = rig.finish().await;
    assert_eq!(finished.outcome, Outcome::Failed);
    assert!(finished.reason.contains("make BIG shorter"), "{}", finished.reason);
}
