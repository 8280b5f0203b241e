//! `troupe edition`, and the settings of repositories that follow from it.

use crate::trust_support::Team;

const WORKFLOW: &str = "{on: push, jobs: {test: {runs-on: linux, steps: [run: 'true']}}}";

async fn shown(team: &Team, name: &str) -> String {
    let (_, repo) = team.node.get(&format!("/v1/repos/{name}")).await;
    format!("{} {}", repo["edition"].as_str().unwrap(), repo["rootless_docker"].as_str().unwrap())
}

#[tokio::test]
async fn one_command_shows_what_changes_and_switches() {
    let team = Team::start(WORKFLOW, |_| {}).await;
    assert_eq!(shown(&team, "team/demo").await, "0.6 trusted");
    assert!(team.set("edition upgrade").await.contains("the edition is 0.6 already"));

    let said = team.set("edition upgrade --to 0.3").await;
    assert!(
        said.contains("team/demo, from 0.6 to 0.3:\n") && said.contains("off: jobs get a rootless"),
        "{said}"
    );
    team.register(
        "other/new",
        serde_json::json!({ "job_statuses": true, "combined_status": true, "reuse_setup": true }),
    )
    .await;
    assert_eq!(shown(&team, "other/new").await, "0.3 off");
    let said = team.set("edition").await;
    assert!(
        said.contains("new repositories get edition 0.3") && said.contains("other/new, team/demo, from"),
        "{said}"
    );

    let said = team.set("edition upgrade team/* --dry-run").await;
    assert!(said.contains("on:  jobs get a rootless Docker engine") && !said.contains("other/new"), "{said}");
    assert_eq!(shown(&team, "team/demo").await, "0.3 off");
    team.set("edition upgrade team/*").await;
    assert_eq!(
        [shown(&team, "team/demo").await, shown(&team, "other/new").await],
        ["0.6 trusted", "0.3 off"]
    );
    assert_eq!(team.node.get("/v1/repos/team/demo").await.1["builds_merge"], false, "a choice in 0.3 stays");
    assert!(team.set("audit").await.contains("0.6 cluster=false team/demo"));

    for (words, expected) in
        [("team/typo", "team/typo"), ("--to 0.2", "lift protections"), ("--to 4", "0.2, 0.3, 0.4, 0.5")]
    {
        let done = team.cli(&format!("edition upgrade {words}")).await;
        assert!(done.code != 0 && done.stderr.contains(expected), "{words}: {}", done.stderr);
    }
    team.node.stop().await;
}

#[tokio::test]
async fn reuse_comes_with_edition_0_5_unless_it_is_turned_off() {
    let team = Team::start(WORKFLOW, |_| {}).await;
    let reuses =
        async |name: &str| team.node.get(&format!("/v1/repos/{name}")).await.1["reuse_setup"] == true;
    assert!(reuses("team/demo").await);
    team.set("repo add team/demo --reuse-setup false").await;
    team.register("team/demo", serde_json::json!({ "clone_url": team.url("team/moved") })).await;
    assert!(!reuses("team/demo").await, "another URL must not turn it on again");

    team.set("edition upgrade --to 0.4").await;
    team.register("team/old", serde_json::json!({})).await;
    assert!(!reuses("team/old").await);
    assert!(team.set("edition upgrade team/old").await.contains("on:  jobs reuse set-ups"));
    assert!(reuses("team/old").await);
    team.node.stop().await;
}

#[tokio::test]
async fn choice_of_rootless_docker_outlasts_other_changes_and_editions() {
    let team = Team::start(WORKFLOW, |_| {}).await;
    team.set("repo add team/demo --rootless-docker off").await;
    for words in ["repo add team/demo --job-statuses true", "edition upgrade --to 0.3", "edition upgrade"] {
        team.set(words).await;
    }
    assert_eq!(shown(&team, "team/demo").await, "0.6 off");
    team.register("team/old-script", serde_json::json!({ "docker": false })).await;
    assert_eq!(shown(&team, "team/old-script").await, "0.6 off");
    team.node.stop().await;
}
