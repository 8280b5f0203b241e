//! What a shell must not leave to later jobs, with real containers.

use serde_json::json;

use crate::setup_support::{MAIN, Project, WORKFLOW, setup};
use crate::shells::{WAITS, configure, keep, shell, start_run, token};

fn without_warm(config: &mut node::config::Config) {
    configure(config);
    config.runner.warm_containers = 0;
}

#[tokio::test(flavor = "multi_thread")]
async fn shell_in_a_warm_container_has_the_variables_of_its_job() {
    let project = Project::start("on: push\njobs: {}", configure).await;
    let team = &project.team;
    let job = json!({ "script": "hostname; false", "env": { "KIND": "own" } });
    let failed = team.ended(team.node.post("/v1/runs", job).await.1["id"].as_str().unwrap()).await;
    project.until_ready(["container"]).await;
    let warm = project.docker("ps -q --filter label=troupe.warm").concat();
    let run = keep(team, &failed.run).await;
    let said = team.set(&format!("shell {run} -- env")).await;
    assert!(said.contains("KIND=own") && said.contains(&format!("HOSTNAME={warm}")), "{said}");
    team.set(&format!("job release {run}")).await;
    team.ended(&run).await;
    project.until_ready(["container"]).await;
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tools_that_a_shell_could_change_reach_no_later_job() {
    let workflow = |last: &str| {
        let steps =
            format!("[{{ uses: team/setup-tool@v1 }}, {{ run: 'echo has $(ls /troupe/tools).' }}, {last}]");
        format!("on: push\njobs: {{ a: {{ runs-on: linux, steps: {steps} }} }}")
    };
    let project = Project::start(&workflow("{ run: 'touch /troupe/tools/good; false' }"), without_warm).await;
    project.add_action("team/setup-tool", "true", "true");
    project.register_action("team/setup-tool").await;
    let team = &project.team;
    let plant = "touch /troupe/tools/planted 2>/dev/null; echo $GITHUB_JOB";
    let failed = team.push(MAIN).await;
    let developer = token(team, "submit").await;

    // A debug run has copies, so the tools stay.
    let run = keep(team, &failed.run).await;
    assert_eq!(shell(team, &developer, &run, plant).await.text(), "a\n");
    team.set(&format!("job release {run}")).await;
    team.ended(&run).await;

    project.set_workflow(&workflow(WAITS));
    let run = start_run(team).await;
    let has_listed =
        |attempt: &domain::Attempt| attempt.steps.get(1).is_some_and(|step| step.outcome.is_some());
    let is_waiting =
        || team.node.store().state().attempts.iter().next_back().is_some_and(|(_, last)| has_listed(last));
    team.node.run_until(|_| is_waiting()).await;
    assert_eq!(shell(team, &developer, &run, plant).await.text(), "a\n");
    shell(team, &developer, &run, "touch go").await;
    team.ended(&run).await.says(0, "has good.");

    project.set_workflow(&workflow("{ run: 'true' }"));
    project.push().await.says(0, "has .");
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn entered_job_gets_no_snapshot() {
    let project = Project::reusing(&format!("{WORKFLOW}      - {WAITS}\n"), without_warm).await;
    let team = &project.team;
    let run = start_run(&project.team).await;
    let has_checked_out =
        |attempt: &domain::Attempt| attempt.steps.first().is_some_and(|step| step.outcome.is_some());
    team.node
        .run_until(|_| team.node.store().state().attempts.iter().any(|(_, one)| has_checked_out(one)))
        .await;
    shell(team, &token(team, "submit").await, &run, "touch go").await;
    let ended = team.ended(&run).await;
    ended.is("protected_ref", "succeeded");
    assert!(setup(&ended)["reuse"] == "miss" && setup(&ended)["builder"].is_null(), "{}", ended.run);
    assert!(team.node.store().state().snapshot_builders.is_empty());
    project.stop().await;
}
