//! What a forge shows for a commit whose workflows are filtered, still to come, still running or deleted.

use fixtures::{MockForge, Told};
use serde_json::json;

use crate::provenance::id;
use crate::setup_support::MAIN;
use crate::shells::{WAITS, configure};
use crate::trust_support::Team;

const TOPIC: &str = "refs/heads/topic";
const PASSES: &str = "jobs: { test: { runs-on: linux, steps: [run: 'true'] } }";

struct World {
    team: Team,
    forge: MockForge,
}

impl World {
    async fn start(workflow: &str) -> Self {
        let team = Team::start(workflow, configure).await;
        let forge = MockForge::with_token("github", "t").unwrap();
        let statuses = json!({ "forge": "github", "api_url": forge.api_url(), "token": "t" });
        team.register("team/demo", json!({ "statuses": statuses })).await;
        Self { team, forge }
    }

    /// Points pull request 7 and its branch to a new commit, which changes only the file NOTE.
    fn propose(&self, note: &str) -> String {
        let commit = self.team.commit_at("refs/pull/7/head", note);
        self.team.in_git(&["update-ref", TOPIC, &commit]);
        commit
    }

    /// Sends an event of the pull request, and waits for the end of its runs.
    async fn announce(&self, action: &str) {
        let mut request = self.team.pull_request(7, "team/demo");
        request["action"] = action.into();
        for run in self.team.send("pull_request", &request).await {
            self.team.node.finished(&run).await;
        }
    }

    /// Returns the forge's last status of this name, once all are sent.
    async fn shown(&self, commit: &str, name: &str) -> Told {
        self.team
            .node
            .until_state("all statuses are sent", |state| {
                state.outbox.is_empty() && state.job_outbox.is_empty() && state.commit_outbox.is_empty()
            })
            .await;
        self.forge
            .statuses()
            .into_iter()
            .rfind(|told| told.commit == commit && told.context == name)
            .expect(name)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_failure_stays_red_after_a_label() {
    let workflow = "name: CI
on: { pull_request: { types: [opened, synchronize, labeled] } }
jobs:
  test: { runs-on: linux, if: github.event.action != 'labeled', steps: [run: exit 1] }";
    let world = World::start(workflow).await;
    let commit = world.propose("change");
    let failed = world.team.run("pull_request", &world.team.pull_request(7, "team/demo")).await;
    world.team.set(&format!("run delete {}", id(&failed))).await;
    world.announce("labeled").await;
    for name in ["troupe", "troupe / CI (pull_request)", "troupe / CI / test (pull_request)"] {
        let told = world.shown(&commit, name).await;
        assert!(told.state == "failure" && told.description.contains("push a new commit"), "{told:?}");
    }
    world.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn filter_blocks_no_merge_and_hides_no_failure() {
    let workflow = "on: { pull_request: { paths: [server] }, push: { branches: [main], paths: [server] } }
jobs: { test: { runs-on: linux, steps: [run: exit 1] } }";
    let world = World::start(workflow).await;
    let commit = world.propose("docs");
    world.announce("opened").await;
    assert_eq!(world.shown(&commit, "troupe").await.state, "success");

    let broken = world.team.git.commit("server", "fault").unwrap();
    world.team.push(MAIN).await.is("protected_ref", "failed");
    let docs = world.team.git.commit("NOTE", "more docs").unwrap();
    let mut push = world.team.push_of(MAIN, "ann");
    push["before"] = broken.as_str().into();
    assert!(world.team.send("push", &push).await.is_empty());
    let told = world.shown(&docs, "troupe").await;
    assert!(told.state == "failure" && told.description.contains(&broken[..7]), "{told:?}");
    world.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_is_not_green_while_a_webhook_is_missing() {
    let world = World::start(&format!("on: [push, pull_request]\n{PASSES}")).await;
    let state = async |commit: &str| world.shown(commit, "troupe").await.state;
    world.team.push(MAIN).await;
    assert_eq!(state(&world.team.in_git(&["rev-parse", MAIN])).await, "success");

    let first = world.propose("first");
    world.team.push(TOPIC).await;
    world.announce("labeled").await;
    assert_eq!(state(&first).await, "pending");
    assert!(
        world
            .forge
            .statuses()
            .iter()
            .all(|told| told.commit != first || told.context != "troupe" || told.state == "pending")
    );
    world.announce("opened").await;
    assert_eq!(state(&first).await, "success");

    let second = world.propose("second");
    world.announce("synchronize").await;
    assert_eq!(state(&second).await, "pending");
    world.team.push(TOPIC).await;
    assert_eq!(state(&second).await, "success");
    world.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn statuses_are_red_while_another_job_runs() {
    let workflow = format!(
        "name: CI
on: push
jobs:
  lint: {{ runs-on: linux, steps: [run: exit 1] }}
  test: {{ runs-on: linux, steps: [{WAITS}] }}"
    );
    let world = World::start(&workflow).await;
    let runs = world.team.send("push", &world.team.push_of(MAIN, "ann")).await;
    world.team.node.until_state("the run is failing", |state| !state.failing_runs.is_empty()).await;
    let commit = world.team.in_git(&["rev-parse", MAIN]);
    for (name, state) in
        [("troupe", "failure"), ("troupe / CI", "failure"), ("troupe / CI / test", "pending")]
    {
        assert_eq!(world.shown(&commit, name).await.state, state, "{name}");
    }
    world.team.set(&format!("run cancel {}", runs[0])).await;
    world.team.node.finished(&runs[0]).await;
    world.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn red_status_names_no_job_that_may_fail() {
    let workflow = "name: CI
on: push
jobs:
  lint: { runs-on: linux, continue-on-error: true, steps: [run: exit 1] }
  test: { runs-on: linux, steps: [run: exit 1] }";
    let world = World::start(workflow).await;
    world.team.push(MAIN).await;
    let told = world.shown(&world.team.in_git(&["rev-parse", MAIN]), "troupe / CI").await;
    assert!(told.description.ends_with(": test"), "{told:?}");
    world.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn protected_branch_waits_only_for_an_open_pull_request() {
    let world = World::start(&format!("on: [push, pull_request]\n{PASSES}")).await;
    world.team.register("team/demo", json!({ "protected_refs": [TOPIC] })).await;
    let first = world.propose("first");
    world.team.push(TOPIC).await;
    assert_eq!(world.shown(&first, "troupe").await.state, "success");

    world.announce("opened").await;
    let second = world.propose("second");
    world.team.push(TOPIC).await;
    assert_eq!(world.shown(&second, "troupe").await.state, "pending");
    world.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_commit_does_not_hide_the_failure_of_a_workflow_that_ignores_it() {
    let workflow = "on: { pull_request: { types: [opened, edited] } }
jobs: { title: { runs-on: linux, steps: [run: 'test ${{ github.event.action }} = edited'] } }";
    let world = World::start(workflow).await;
    world.propose("one");
    world.announce("opened").await;
    for note in ["two", "three"] {
        let commit = world.propose(note);
        world.announce("synchronize").await;
        assert_eq!(world.shown(&commit, "troupe").await.state, "failure", "{note}");
    }

    let commit = world.team.in_git(&["rev-parse", TOPIC]);
    world.announce("edited").await;
    assert_eq!(world.shown(&commit, "troupe").await.state, "success");
    world.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pull_request_that_hides_a_workflow_is_red() {
    let world = World::start(&format!("on: pull_request\n{PASSES}")).await;
    let team = &world.team;
    let file = team.git.repo().join(crate::trust_support::FILE);
    let link = || {
        std::fs::rename(&file, team.git.repo().join("moved.yml")).unwrap();
        std::os::unix::fs::symlink("../../moved.yml", &file).unwrap();
    };
    let add = |path: &str| _ = team.git.commit(path, &format!("on: issues\n{PASSES}")).unwrap();
    let cases: [(&dyn Fn(), &str); 4] = [
        (&|| add(".gitea/workflows/greet.yml"), "failure"),
        (&link, "failure"),
        (&|| add(".troupe/workflows/ci.yml"), "pending"),
        (&|| std::fs::remove_file(&file).unwrap(), "pending"),
    ];

    for (number, (change, state)) in (7..).zip(cases) {
        team.in_git(&["checkout", "-q", "--detach"]);
        change();
        let commit = team.git.commit("NOTE", &number.to_string()).unwrap();
        team.in_git(&["update-ref", &format!("refs/pull/{number}/head"), &commit]);
        team.in_git(&["update-ref", TOPIC, &commit]);
        team.in_git(&["checkout", "-q", "main"]);
        team.send("pull_request", &team.pull_request(number, "team/demo")).await;
        assert_eq!(world.shown(&commit, "troupe").await.state, state, "{number}");
    }
    world.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn many_files_do_not_hide_a_change_from_a_filter() {
    let workflow = "on: { pull_request: { paths: [src/**] } }
jobs: { test: { runs-on: linux, steps: [run: exit 1] } }";
    let world = World::start(workflow).await;
    let team = &world.team;
    team.in_git(&["checkout", "-q", "--detach"]);
    team.git.commit("src/code", "bug").unwrap();

    for (icons, warnings) in [(3000, 0), (30_000, 1)] {
        std::fs::create_dir_all(team.git.repo().join("assets")).unwrap();
        for icon in 0..icons {
            std::fs::write(team.git.repo().join(format!("assets/{icon}")), "").unwrap();
        }
        let commit = team.git.commit("NOTE", "").unwrap();
        team.in_git(&["update-ref", &format!("refs/pull/{icons}/head"), &commit]);
        team.in_git(&["update-ref", TOPIC, &commit]);
        let ended = team.run("pull_request", &team.pull_request(icons, "team/demo")).await;
        assert_eq!(world.shown(&commit, "troupe").await.state, "failure");
        assert_eq!(
            ended.run["warnings"].to_string().matches("too many files have changed").count(),
            warnings
        );
    }
    world.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn workflow_beyond_the_limit_on_followers_fails() {
    let world = World::start(&format!("on: issues\n{PASSES}")).await;
    let follower = format!("on: {{ workflow_run: {{ workflows: [CI] }} }}\n{PASSES}");
    for number in 10..=10 + domain::limits::MAX_WORKFLOW_RUN_TRIGGERS {
        world.team.git.commit(&format!(".github/workflows/{number}.yml"), &follower).unwrap();
    }
    let ended = world.team.push(MAIN).await;
    assert!(
        ended.run["error"].as_str().unwrap().contains("30.yml: a repository can have 20"),
        "{}",
        ended.run
    );
    world.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn renamed_workflow_keeps_a_pull_request_pending_until_somebody_approves() {
    let world =
        World::start("on: pull_request\njobs: { test: { runs-on: linux, steps: [run: exit 1] } }").await;
    let team = &world.team;
    team.in_git(&["checkout", "-q", "--detach"]);
    team.in_git(&["mv", ".github/workflows/ci.yml", ".github/workflows/ci.yml.new"]);
    let propose = |note: &str| {
        let commit = team.git.commit("NOTE", note).unwrap();
        for name in ["refs/pull/7/head", TOPIC] {
            team.in_git(&["update-ref", name, &commit]);
        }
        commit
    };

    let first = propose("first");
    let runs = team.send("pull_request", &team.pull_request(7, "team/demo")).await;
    assert_eq!(world.shown(&first, "troupe").await.state, "pending");
    team.set(&format!("run approve {}", runs[0])).await;
    team.node.finished(&runs[0]).await;
    assert_eq!(world.shown(&first, "troupe").await.state, "success");

    let second = propose("second");
    world.announce("synchronize").await;
    assert_eq!(world.shown(&second, "troupe").await.state, "success");
    world.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn held_review_of_a_bot_blocks_no_merge() {
    let world = World::start(&format!("on: pull_request\n{PASSES}")).await;
    let team = &world.team;
    team.git.commit(".github/workflows/label.yml", &format!("on: pull_request_review\n{PASSES}")).unwrap();
    let commit = world.propose("change");
    world.announce("opened").await;

    let mut review = team.pull_request(7, "team/demo");
    review["action"] = "submitted".into();
    review["review"] = json!({ "state": "commented", "commit_id": commit });
    review["sender"]["login"] = "Copilot".into();
    let run = team.send("pull_request_review", &review).await.remove(0);
    assert_eq!(team.node.get(&format!("/v1/runs/{run}")).await.1["needs_approval"], true);
    assert_eq!(world.shown(&commit, "troupe").await.state, "success");

    team.set(&format!("run cancel {run}")).await;
    team.node.finished(&run).await;
    assert_eq!(world.shown(&commit, "troupe").await.state, "success");
    world.team.node.stop().await;
}
