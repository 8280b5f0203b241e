//! A partial rerun of a real workflow.

use cluster_state::RerunScope;
use domain::{AttemptId, DeliveryId, JobId, Outcome, Reply, RunId};
use state_machine::{Command, RerunJobs};

use super::{Node, accept, fit_workflow, repository, start};

const WORKFLOW: &str = r#"
on: push
jobs:
  build:
    runs-on: linux
    container: troupe/busybox:local
    outputs:
      parts: ${{ steps.s.outputs.parts }}
    steps:
      - id: s
        run: echo 'parts=[1,2]' >> "$GITHUB_OUTPUT"; echo "built $GITHUB_RUN_ATTEMPT" | tee app
      - uses: actions/upload-artifact@v4
        with: { name: "app-${{ github.run_id }}-${{ github.run_number }}", path: app }
  test:
    runs-on: linux
    container: troupe/busybox:local
    needs: build
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.build.outputs.parts) }}
    outputs:
      p1: ${{ steps.s.outputs.p1 }}
      p2: ${{ steps.s.outputs.p2 }}
    steps:
      - id: s
        run: echo "p${{ matrix.part }}=$GITHUB_RUN_ATTEMPT" | tee report >> "$GITHUB_OUTPUT"
      - uses: actions/upload-artifact@v4
        with: { name: "report-${{ matrix.part }}", path: report }
      - run: test "$GITHUB_RUN_ATTEMPT" -ge ${{ matrix.part }}
  call:
    uses: ./.github/workflows/called.yml
  ship:
    runs-on: linux
    container: troupe/busybox:local
    needs: [build, test, call]
    steps:
      - uses: actions/download-artifact@v4
      - run: |
          cat "app-$GITHUB_RUN_ID-$GITHUB_RUN_NUMBER/app" report-*/report
          echo ${{ needs.build.result }} ${{ needs.test.outputs.p1 }} ${{ needs.test.outputs.p2 }} ${{ needs.call.outputs.both }}
"#;

const CALLED: &str = r#"
on:
  workflow_call:
    outputs:
      both:
        value: ${{ jobs.a.outputs.at }}+${{ jobs.b.outputs.at }}
jobs:
  a:
    runs-on: linux
    container: troupe/busybox:local
    outputs: { at: "${{ github.run_attempt }}" }
    steps: [{ run: "true" }]
  b:
    runs-on: linux
    container: troupe/busybox:local
    needs: a
    outputs: { at: "${{ github.run_attempt }}" }
    steps: [{ run: test "$GITHUB_RUN_ATTEMPT" = 3 }]
"#;

/// Waits for the end of the only run. Returns it with its outcome and the keys of the jobs that really ran.
async fn finished(node: &Node) -> (RunId, Outcome, String) {
    let state =
        node.copy.until("the run is over", |state| !state.runs.is_empty() && state.open_jobs == 0).await;
    let (id, run) = state.runs.first().unwrap();
    assert_eq!(run.error, None);
    let ran = state.jobs_of(*id).filter(|(id, job)| job.attempts > 0 && !state.reused.contains(id));
    (*id, run.outcome.unwrap(), ran.map(|(_, job)| &*job.key).collect::<Vec<_>>().join(", "))
}

#[tokio::test]
async fn reruns_take_over_outputs_artifacts_and_logs_of_removed_runs() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), false).await;
    let (server, _) = repository(&node, WORKFLOW);
    accept(
        &node,
        DeliveryId(1),
        server.commit(".github/workflows/called.yml", &fit_workflow(CALLED)).unwrap(),
    );
    let (mut of, outcome, ran) = finished(&node).await;
    assert_eq!((outcome, &*ran), (Outcome::Failed, "build, call/a, call/b, test (1), test (2)"));
    for (id, outcome, ran) in
        [(RunId(2), Outcome::Failed, "call/b, test (2)"), (RunId(3), Outcome::Succeeded, "ship, call/b")]
    {
        let rerun =
            RerunJobs { id, of, scope: RerunScope::Failed, sender: "ada".to_owned(), key: String::new() };
        assert!(matches!(node.copy.apply(rerun.into()), Reply::Run { .. }));
        node.copy.apply(Command::from(state_machine::ForgetRuns { runs: vec![of] }));
        assert_eq!(finished(&node).await, (id, outcome, ran.to_owned()));
        of = id;
    }
    let output = |index| node.output(AttemptId { job: JobId { run: of, index }, number: 1 });
    let build = output(0).await;
    let ship = output(3).await;
    assert!(build.starts_with("built 1\n"), "{build}");
    assert!(ship.ends_with("built 1\np1=1\np2=2\nsuccess 1 2 1+3\n"), "{ship}");
    node.end().await;
}
