//! Forges hear of the jobs that deploy.

use fixtures::MockForge;
use fixtures::mock_forge::{Deployment, PullRequest, Role};
use serde_json::{Value, json};

use crate::github_support::OnGitHub;
use crate::project_support::assert_has;
use crate::support::Alone;
use crate::teams_support::{Connected, ended};

const DEPLOY: &str = "on: [push, deployment, deployment_status]
jobs:
  live:
    runs-on: linux
    environment: { name: production, url: 'https://${{ steps.s.outputs.host }}' }
    steps: [{ id: s, run: echo host=app.example >> $GITHUB_OUTPUT }]
  broken: { runs-on: linux, needs: live, environment: canary, steps: [run: exit 1] }
  never: { runs-on: linux, needs: broken, environment: everywhere, steps: [run: 'true'] }
  secrets: { runs-on: linux, environment: { name: production, deployment: '${{ 1 == 2 }}' }, steps: [run: 'true'] }";

async fn sent(node: &Alone, forge: &MockForge) -> Vec<Deployment> {
    node.until_state("the deployments are sent", |state| state.deployment_outbox.is_empty()).await;
    forge.deployments()
}

fn results(all: &[Deployment]) -> Vec<(&str, &str)> {
    all.iter().map(|one| (one.environment.as_str(), one.states.last().unwrap().as_str())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn github_gets_one_deployment_for_each_job_and_its_webhooks_start_no_run() {
    let hub = OnGitHub::connect(DEPLOY).await;
    hub.forge.set_app_permissions(
        json!({ "actions": "read", "contents": "read", "checks": "write", "deployments": "write" }),
    );
    hub.forge.set_app_events(&["push", "deployment", "deployment_status"]);
    hub.enable().await;
    let (commit, _) = hub.push("ann");
    let (run, _) = hub.ended(1).await;
    let all = sent(&hub.node, &hub.forge).await;
    assert_eq!(results(&all), [("production", "success"), ("canary", "failure")]);
    assert_eq!(
        (all[0].commit.as_str(), all[0].environment_url.as_str()),
        (commit.as_str(), "https://app.example")
    );
    assert!(
        all[0].log_url.ends_with(&format!("/jobs/{}", run["jobs"][0]["id"].as_str().unwrap())),
        "{all:?}"
    );
    assert_eq!(hub.count_runs().await, 1);

    // The job that succeeded is not run again, so it does not deploy again.
    assert_eq!(hub.troupe(&format!("run rerun {} --failed", run["id"].as_str().unwrap())).await.code, 0);
    hub.node.until_state("the rerun has ended", |state| state.runs.len() == 2 && state.open_jobs == 0).await;
    assert_eq!(results(&sent(&hub.node, &hub.forge).await)[2..], [("canary", "failure")]);
    hub.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fork_deploys_only_to_an_environment_whose_reviewer_agrees() {
    let workflow = "on: pull_request
jobs:
  claim: { runs-on: linux, environment: production, steps: [run: 'true'] }
  preview: { runs-on: linux, needs: claim, environment: preview, steps: [run: 'true'] }";
    let hub = OnGitHub::connect(workflow).await;
    hub.forge.set_app_permissions(
        json!({ "actions": "read", "contents": "read", "checks": "write", "deployments": "write" }),
    );
    hub.enable().await;
    assert_eq!(hub.troupe("environment set acme/app preview --approval").await.code, 0);
    let commit = hub.git.commit("change", "").unwrap();
    fixtures::git(&hub.git.repo(), &["update-ref", "refs/pull/1/head", &commit]).unwrap();
    hub.forge.add_user("eve");
    let author = "eve".to_owned();
    let branch = "fix".to_owned();
    let fork_owner = Some("eve".to_owned());
    let request = PullRequest { number: 1, author, branch, commit, fork_owner };
    let mut body = hub.forge.put_pull_request(hub.id, &request).unwrap();
    body["action"] = "opened".into();
    hub.forge.send_webhook(hub.id, "pull_request", body, "eve").unwrap();
    assert_eq!(hub.count_runs().await, 1);
    assert_eq!(hub.troupe("run approve acme/app#1").await.code, 0);
    hub.node.until_state("the preview waits", |state| !state.reviews.is_empty()).await;
    assert_eq!(hub.troupe("job approve acme/app#1/preview").await.code, 0);
    assert_eq!(hub.ended(1).await.0["outcome"], "succeeded");
    assert_eq!(results(&sent(&hub.node, &hub.forge).await), [("preview", "success")]);
    hub.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_deployment_shows_on_the_repository_and_changes_no_result() {
    let hub = OnGitHub::connect(DEPLOY).await;
    hub.forge.set_app_permissions(
        json!({ "metadata": "read", "actions": "read", "contents": "read", "checks": "write" }),
    );
    hub.enable().await;
    hub.push("ann");
    assert_eq!(hub.ended(1).await.0["jobs"][0]["outcome"], "succeeded");
    assert!(sent(&hub.node, &hub.forge).await.is_empty());
    assert_has(
        &hub.troupe("repo show acme/app").await.text(),
        &["last deployment report", "GitHub answered 403"],
    );
    hub.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn gitlab_gets_the_results_also_of_a_branch_that_is_gone() {
    let lab = Connected::to_gitlab(&["labs"], 240).await;
    let repo = lab.add_repo("labs/app", DEPLOY);
    assert_eq!(lab.node.put("/v1/connections/forge/repos/labs/app", Value::Null).await.0, 201);
    let rules = json!({ "approval": true });
    assert_eq!(lab.node.put("/v1/repos/labs/app/environments/canary", rules).await.0, 201);
    lab.member("ann", "labs", Role::Write).await;
    let commit = lab.push(&repo, "ann");
    let run = lab.node.run_until(|run| run["jobs"][1]["state"] == "held").await;
    assert_eq!(results(&sent(&lab.node, &lab.forge).await), [("production", "success")]);

    lab.forge.change_repo(repo.0, |repo| repo.branches.clear()).unwrap();
    lab.node.post(&format!("/v1/jobs/{}/approve", run["jobs"][1]["id"].as_str().unwrap()), Value::Null).await;
    ended(&lab.node, 1).await;
    let all = sent(&lab.node, &lab.forge).await;
    assert_eq!(results(&all), [("production", "success"), ("canary", "failed")]);
    assert_eq!([&all[0].git_ref, &all[0].commit, &all[1].git_ref], ["main", &commit, &commit]);
    lab.node.stop().await;
}
