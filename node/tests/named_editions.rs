//! Naming the edition of a new cluster and of a local run.

use std::process::Command;

use domain::Edition;
use serde_json::{Value, json};

use crate::cli_support::{StandIn, ok};
use crate::init_and_join::Machine;
use crate::project_support::assert_has;
use crate::run_support::{Checkout, Done, done};
use crate::trust_support::{FILE, Team};

/// From edition 0.5, the runner's name has a suffix.
const WORKFLOW: &str = "
on: push
jobs:
  test:
    runs-on: linux
    steps:
      - run: echo runner is ${{ runner.name }}.
";
const OLD_NAME: &str = "runner is local.";
const NEW_NAME: &str = "runner is local-";

async fn cluster_edition(machine: &Machine) -> Value {
    machine.run("edition --json").await.json()["cluster"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn init_names_the_edition_only_once() {
    let mut machine = Machine::new(1);
    for (words, expected) in [("0.1", "0.2, 0.3, 0.4, 0.5"), ("0.4 --restore backup", "cannot be used with")]
    {
        let refused = machine.run(&format!("init HERE --edition {words}")).await;
        assert_eq!(refused.code, 2);
        assert_has(&refused.stderr, &[expected]);
    }

    machine.start("init --name one --edition 0.4").await;
    assert_eq!(cluster_edition(&machine).await, "0.4");
    assert!(!machine.path("data/slots-follow-machine").exists());

    assert_eq!(machine.run("edition upgrade --yes").await.code, 0);
    machine.kill().await;
    let mut log = machine.start_logged("init --edition 0.3");
    for expected in ["--edition is ignored", "cluster.edition is 0.4, but it counts only for a new cluster"] {
        while !log.next_line().await.unwrap().expect("the node has ended").contains(expected) {}
    }
    assert_eq!(cluster_edition(&machine).await, "0.6");
    machine.kill().await;
}

#[tokio::test]
async fn cluster_that_is_founded_with_0_2_has_none_of_the_later_defaults() {
    let team = Team::start(WORKFLOW, |config| config.cluster.edition = Some(Edition::V0_2)).await;
    team.register("team/lib", json!({ "shares_actions": true })).await;

    let state = team.node.store().state();
    let (_, repo) = state.find_repo(&"team/lib".parse().unwrap()).unwrap();
    assert_eq!(repo.edition(), Edition::V0_2);
    assert_eq!(*repo.checks, domain::CheckSettings::default());
    assert_eq!(*repo.trust, domain::TrustSettings::default());
    assert_eq!(team.node.get("/v1/repos/team/lib").await.1["kept_release"], Value::Null);

    team.set("edition upgrade").await;
    assert_has(&team.cli("edition upgrade --to 0.2").await.stderr, &["lift protections"]);
    team.node.stop().await;
}

#[test]
fn configuration_takes_an_edition_as_text_or_number_and_names_a_wrong_one() {
    let print = |value: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_troupe"));
        command.args(["config", "print"]).env("TROUPE_CLUSTER__EDITION", value);
        done(command)
    };

    for (value, printed) in [("0.4", "0.4"), ("\"0.2\"", "0.2"), ("", "")] {
        assert_has(&print(value).stdout, &[&format!("edition = \"{printed}\"")]);
    }
    for wrong in ["0.1", "4", "newest"] {
        assert_has(&print(wrong).stderr, &["CLUSTER.EDITION", wrong, "0.2, 0.3, 0.4, 0.5"]);
    }
}

#[test]
fn chart_takes_every_edition() {
    let schema: Value =
        serde_json::from_str(include_str!("../../config/helm/troupe/values.schema.json")).unwrap();
    let names = Vec::from_iter([""].into_iter().chain(Edition::ALL.map(Edition::as_str)));
    assert_eq!(schema["properties"]["edition"]["enum"], json!(names));
}

/// Runs the workflow in a checkout of `remote`. The run must succeed.
async fn run_locally(remote: &str, words: &[&str], variables: &[(&str, &str)]) -> Done {
    let checkout = Checkout::of(&[(FILE, WORKFLOW)]);
    checkout.git(&["remote", "add", "origin", remote]);
    let mut command = checkout.run(&[FILE]);
    command.args(words).env("TROUPE_RUNNER__EXECUTOR", "fake").envs(variables.iter().copied());

    let ended = Done::from(tokio::process::Command::from(command).output().await.unwrap());
    assert_eq!(ended.code, Some(0), "{}{}", ended.stdout, ended.stderr);
    ended
}

#[tokio::test]
async fn local_run_without_a_login_takes_the_option_then_the_configuration_then_the_newest() {
    let remote = "http://127.0.0.1:1/team/demo";
    let newest = run_locally(remote, &[], &[]).await;
    assert_has(&newest.stdout, &[NEW_NAME]);
    assert!(!newest.stderr.contains("edition"), "{}", newest.stderr);

    let configuration = [("TROUPE_CLUSTER__EDITION", "0.4")];
    let configured = run_locally(remote, &[], &configuration).await;
    assert_has(&configured.stdout, &[OLD_NAME]);
    assert_has(&configured.stderr, &["using edition 0.4, as cluster.edition says"]);

    let named = run_locally(remote, &["--edition", "0.5"], &configuration).await;
    assert_has(&named.stdout, &[NEW_NAME]);
    assert_has(&named.stderr, &["using edition 0.5, as --edition says"]);
}

#[tokio::test]
async fn local_run_takes_the_edition_of_its_repository() {
    let team = Team::start(WORKFLOW, |_| {}).await;
    team.set("edition upgrade team/demo --to 0.4").await;
    let address = team.node.url("");
    let login = [("TROUPE_ADDR", address.as_str()), ("TROUPE_TOKEN", team.node.token.as_str())];

    let registered = run_locally(&team.url("team/demo"), &[], &login).await;
    assert_has(&registered.stdout, &[OLD_NAME]);
    assert_has(&registered.stderr, &["using edition 0.4, as team/demo does on the cluster"]);

    let named = run_locally(&team.url("team/demo"), &["--edition", "0.5"], &login).await;
    assert_has(&named.stdout, &[NEW_NAME]);

    let unknown = run_locally(&team.url("team/other"), &[], &login).await;
    assert_has(&unknown.stdout, &[NEW_NAME]);
    assert!(!unknown.stderr.contains("edition"), "{}", unknown.stderr);
    team.node.stop().await;
}

#[tokio::test]
async fn local_run_keeps_the_job_size_that_its_repository_has_from_a_release() {
    let team = Team::start(WORKFLOW, |config| config.cluster.edition = Some(Edition::V0_2)).await;
    let remote = team.url("team/demo");
    let (_, repo) = team.node.get("/v1/repos/team/demo").await;
    team.node.stop().await;

    let has_fair_memory = async |kept_release: Value| {
        let mut repo = repo.clone();
        repo["kept_release"] = kept_release;
        let cluster = StandIn::start(move |request, _| match request.contains("team") {
            true => ok(&repo),
            false => ok(&json!({ "items": [repo] })),
        });
        let cluster = cluster.await;
        let variables = [("TROUPE_ADDR", cluster.addr.as_str()), ("TROUPE_TOKEN", "token")];
        let run: Value =
            serde_json::from_str(&run_locally(&remote, &["--json"], &variables).await.stdout).unwrap();
        run["jobs"][0]["requirements"]["fair_memory"] == true
    };
    assert!(!has_fair_memory(Value::Null).await);
    assert!(has_fair_memory(json!("0.4")).await);
}

#[tokio::test]
async fn local_run_goes_on_if_the_cluster_does_not_answer() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap().to_string();
    let login = [("TROUPE_ADDR", address.as_str()), ("TROUPE_TOKEN", "token")];

    let ended = run_locally("http://127.0.0.1:1/team/demo", &[], &login).await;
    assert_has(&ended.stdout, &[NEW_NAME]);
    assert_has(&ended.stderr, &["cannot learn the repository's edition", "has not answered", "--edition"]);
}
