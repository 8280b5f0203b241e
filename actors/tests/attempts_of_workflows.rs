//! Tests attempts of jobs with expressions, whose steps the node orders one by one, as plain processes and in real
//! containers.

mod docker;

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
        let name = "GONE".to_owned();
        let repo = "team/demo".to_owned();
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
async fn mask_of_a_background_step_holds_before_it_is_joined() {
    // The pipe holds less than this, so the command has been read when the file appears.
    let script = "echo ::add-mask::hunter2; yes | head -c 200000; echo hunter2 > new; mv new token";
    let login = StepSpec { background: true.into(), ..run(script) };
    let steps = vec![login, run("until [ -e token ]; do sleep 0.05; done; echo got $(cat token)")];
    let rig = Rig::new(Kind::Processes, 142, &job(steps));

    assert_eq!(rig.finish().await.outcome, Outcome::Succeeded);
    let output = rig.output().await.replace("y\n", "");
    assert!(output.contains("got ***") && !output.contains("hunter2"), "{output}");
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
