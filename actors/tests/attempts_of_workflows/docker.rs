//! The steps of workflows in real containers.

use super::*;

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
    let first = &finished.steps[0];
    let last = &finished.steps[19];
    let ran: u64 = finished.steps.iter().map(|step| step.finished_at.0 - step.started_at.0).sum();
    let all = last.finished_at.0 - first.started_at.0;
    println!(
        "20 steps took {all} ms, of which their processes ran {ran} ms and their init waited {} ms",
        all - ran
    );
}
