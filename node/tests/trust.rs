//! What runs may touch, from the signed webhook to the job's output (docs/operations/security.md).

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use fixtures::MockForge;
use serde_json::json;

use crate::support::Alone;
use crate::trust_support::{FILE, Team, comment};

const MAIN: &str = "refs/heads/main";
const SIDE: &str = "refs/heads/side";

async fn team(workflow: &str) -> Team {
    Team::start(workflow, |_| {}).await
}

/// Restores the newest cache and saves one of its own. `MODE` stands for a line of the job.
const CACHES: &str = "on: [push, issue_comment, deployment]
jobs:
  a:
    runs-on: linux
    MODE
    steps:
      - uses: actions/cache/restore@v4
        with: { path: kept, key: none, restore-keys: k- }
      - run: |
          echo \"mode $ACTIONS_CACHE_MODE, found <$(cat kept/note)> at <$GITHUB_REF>, $GITHUB_REF_PROTECTED\"
          mkdir -p kept; echo $GITHUB_EVENT_NAME $GITHUB_REF_NAME > kept/note
      - uses: actions/cache/save@v4
        with: { path: kept, key: 'k-${{ github.run_id }}' }
";

#[tokio::test(flavor = "multi_thread")]
async fn caches_of_comments_and_of_unprotected_times_never_reach_a_protected_ref() {
    let team = team(&CACHES.replace("MODE\n    s", "s")).await;
    team.push(MAIN)
        .await
        .is("protected_ref", "succeeded")
        .says(0, "mode write, found <> at <refs/heads/main>, true");
    let ended = team.run("issue_comment", &comment()).await;
    ended
        .is("outside_event", "succeeded")
        .says(0, "mode read, found <push main>")
        .says(0, "only read caches");
    team.commit_at(SIDE, "");
    team.push(SIDE).await.is("branch", "succeeded").says(0, "<push main> at <refs/heads/side>, false");
    team.push(SIDE).await.says(0, "<push side>");
    assert!(team.set("repo add team/demo URL --protected-ref s*").await.contains("branch, refs/heads/s*"));
    assert!(team.set("repo show team/demo").await.contains("branch, refs/heads/s*"));
    team.push(SIDE).await.is("protected_ref", "succeeded").says(0, "<push main>");

    team.git.commit(FILE, &CACHES.replace("MODE\n", "cache-mode: write\n")).unwrap();
    let ended = team.run("issue_comment", &comment()).await;
    assert!(ended.run["warnings"][0].as_str().unwrap().contains("strangers can cause issue_comment"));
    team.run("issue_comment", &comment()).await.says(0, "mode write, found <issue_comment main>");
    team.push(MAIN).await.says(0, "<push main>");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cache_mode_of_a_job_wins_over_its_workflow_but_not_over_its_caller() {
    let steps = "runs-on: linux, steps: [{run: 'echo mode $ACTIONS_CACHE_MODE.'}]";
    let call = "uses: ./.github/workflows/called.yml";
    let jobs = format!("a: {{{steps}}}, b: {{cache-mode: write-only, {steps}}}, c: {{{call}}}");
    let team = team(&format!("on: push\ncache-mode: read\njobs: {{{jobs}}}")).await;
    let late = "needs: d, if: \"needs.d.result == 'success'\", cache-mode: write-only";
    let called =
        format!("on: workflow_call\njobs: {{d: {{cache-mode: write, {steps}}}, e: {{{late}, {steps}}}}}");
    team.git.commit(".github/workflows/called.yml", &called).unwrap();
    let ended = team.push(MAIN).await;
    ended.says(0, "mode read.").says(1, "mode write-only.").says(3, "mode read.").says(4, "mode none.");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn outside_events_check_out_forks_only_when_allowed_and_report_to_the_pull_request() {
    let job = |name: &str, with: &str| {
        format!(
            "  {name}:\n    runs-on: linux\n    steps:\n      - uses: actions/checkout@v4\n        with: {{{with}}}\n      - run: cat NOTE\n"
        )
    };
    let head = "ref: '${{ github.event.pull_request.head.sha || ''refs/pull/7/head'' }}'";
    let jobs = [
        job("guarded", head),
        job("allowed", &format!("{head}, allow-unsafe-pr-checkout: true")),
        job("named", "repository: '${{ github.event.pull_request.head.repo.full_name }}'"),
    ];
    let team = team(&format!("on: [pull_request_target, issue_comment]\njobs:\n{}", jobs.concat())).await;
    team.git.commit("NOTE", "of main").unwrap();
    team.git
        .commit(".github/workflows/main.yml", "on: push\njobs: {a: {runs-on: linux, steps: [run: 'true']}}")
        .unwrap();
    let forge = MockForge::with_token("github", "st4tus").unwrap();
    let statuses = json!({ "forge": "github", "api_url": forge.api_url(), "token": "st4tus" });
    team.register("team/demo", json!({ "statuses": statuses, "job_statuses": false, "combined_status": false, "public_badges": true }))
        .await;
    team.push(MAIN).await.is("protected_ref", "succeeded");
    let of_fork = team.commit_at("refs/pull/7/head", "of the fork");
    let refusal = "set `allow-unsafe-pr-checkout: true`";
    let ended = team.run("pull_request", &team.pull_request(7, "eve/demo")).await;
    ended.is("outside_event", "failed").says(0, refusal).says(1, "of the fork").says(2, refusal);
    team.run("issue_comment", &comment()).await.says(0, refusal).says(1, "of the fork");
    let own = team.commit_at("refs/pull/8/head", "of a colleague");
    team.in_git(&["branch", "topic", &own]);
    team.run("pull_request", &team.pull_request(8, "team/demo")).await.is("outside_event", "succeeded");

    // A failure may be sent twice: at once, and when its run ends.
    let ended = |told: &[fixtures::Told]| {
        let ended = told.iter().filter(|one| one.state != "pending");
        BTreeSet::from_iter(ended.map(|one| (one.commit.clone(), one.context.clone(), one.state.clone())))
    };
    let told = ended(&forge.wait(Duration::from_secs(60), |told, _| ended(told).len() >= 4).unwrap());
    let mut told = Vec::from_iter(told.iter().map(|(commit, _, state)| (commit.as_str(), state.as_str())));
    let main = team.in_git(&["rev-parse", "main"]);
    let mut wanted = [(&*main, "success"), (&of_fork, "failure"), (&of_fork, "failure"), (&own, "success")];
    told.sort_unstable();
    wanted.sort_unstable();
    assert_eq!(told, wanted);
    team.run("issue_comment", &comment()).await.is("outside_event", "failed");
    assert!(team.text("/badges/team/demo.svg").await.contains("passing"));
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn run_has_only_a_ref_that_contains_its_commit_and_the_registered_identity() {
    let tells = "echo \"<$GITHUB_REF> $GITHUB_REPOSITORY $GITHUB_REPOSITORY_ID.\"";
    let on = "on: [deployment, create, workflow_dispatch, pull_request]";
    let team = team(&format!("{on}\njobs: {{a: {{runs-on: linux, steps: [run: '{tells}']}}}}")).await;
    team.set("repo add team/demo URL --protected-ref refs/tags/v*").await;
    let main = team.in_git(&["rev-parse", "main"]);
    let side = team.commit_at(SIDE, "");
    let deployment = |commit: &str| {
        let repository = json!({ "id": 999, "full_name": "demo", "default_branch": "side" });
        json!({ "action": "created", "deployment": { "ref": "main", "sha": commit }, "repository": repository })
    };
    let id = team.node.get("/v1/repos/team/demo").await.1["id"].clone();
    let ended = team.run("deployment", &deployment(&side)).await;
    ended.is("branch", "succeeded").says(0, &format!("<> team/demo {id}."));
    let warnings = ended.run["warnings"].to_string();
    assert!(
        warnings.contains("does not contain its commit") && warnings.contains("--forge-id"),
        "{warnings}"
    );
    team.set("repo add team/demo URL --forge-id 12").await;
    let ended = team.run("deployment", &deployment(&main)).await;
    ended.is("protected_ref", "succeeded").says(0, "<refs/heads/main> team/demo 12.");

    // Git takes a branch with the name of a full ref for that ref.
    team.in_git(&["update-ref", "refs/heads/refs/tags/v1", &side]);
    team.in_git(&["update-ref", "refs/pull/7/head", &main]);
    let dispatch = json!({ "workflow": "ci.yml", "git_ref": "refs/tags/v1" });
    let mut request = team.pull_request(7, "team/demo");
    request["pull_request"]["head"]["sha"] = side.clone().into();
    let body = request.to_string();
    let signature = crate::support::sign(crate::support::SECRET, &body);
    let hooked = team.node.hook("team/demo", &body, "pr", "pull_request", Some(&signature)).await;
    let (status, refusal) = team.node.post("/v1/repos/team/demo/dispatch", dispatch).await;
    assert!(status == 400 && refusal.to_string().contains("refs/tags/v1 was not found"), "{refusal}");
    let answer: serde_json::Value = hooked.json().await.unwrap();
    let missing = "on refs/pull/7/head";
    let path = format!("/v1/deliveries/{}", answer["delivery"].as_str().unwrap());
    let is_tried = |seen: &serde_json::Value| seen["reason"] != "" || seen["state"] == "expanded";
    let delivery = team.node.get_until(&path, "is expanded or has a reason", is_tried).await;
    let said = match delivery["runs"][0].as_str() {
        Some(run) => team.ended(run).await.run["error"].to_string(),
        None => delivery["reason"].to_string(),
    };
    assert!(said.contains(missing), "{said}");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn environments_and_secrets_reach_only_the_runs_that_they_list() {
    let workflow = "on: [push, issue_comment]
jobs:
  plain:
    runs-on: linux
    steps: &steps
      - run: echo \"<$KEY> <$FILE>\"
        env: { KEY: '${{ secrets.KEY }}', FILE: '${{ secrets.FILE }}' }
  deploy: { runs-on: linux, environment: live, steps: *steps }
";
    let team = team(workflow).await;
    team.set("environment set team/demo live --approval").await;
    team.set("environment set team/demo live").await;
    let said = team.set("environment set team/demo live --ref main --wait 1s").await;
    assert!(
        said.contains("wait for approval, and wait for 1s; they can come from refs/heads/main"),
        "{said}"
    );
    team.set("environment set team/demo live --no-approval").await;
    team.set("secret set team/demo KEY --ref main").await;
    team.set("secret limit team/demo KEY --event push").await;
    team.set("secret set team/demo KEY").await;
    team.set("secret set team/demo FILE --environment live --workflow other.yml").await;
    assert_eq!(team.set("secret list team/demo").await, "KEY  (only refs/heads/main; events push)\n");
    team.set("secret set team/demo FILE").await;
    team.push(MAIN).await.says(0, "<***> <***>").says(1, "secret FILE is left out").says(1, "<***> <>");
    team.set("secret remove team/demo FILE").await;
    team.set("secret limit team/demo FILE --environment live --workflow ci.yml").await;
    team.run("issue_comment", &comment()).await.says(0, "secret KEY is left out").says(1, "<> <***>");
    team.commit_at("refs/tags/main", "");
    let ended = team.push("refs/tags/main").await;
    ended.is("branch", "failed").says(0, "<> <>").says(1, "refs/tags/main may not use the environment");
    team.set("secret limit team/demo KEY --unlimited").await;
    team.push("refs/tags/main").await.says(0, "<***> <>");
    let ended = team.run("push", &team.push_of("refs/tags/main", "dependabot[bot]")).await;
    ended.is("fork", "failed").says(0, "<> <>");
    for (words, why) in [
        ("secret limit team/demo KEY --event pushes", "expected one event"),
        ("secret limit team/demo KEY --ref main,dev", "expected one name"),
        ("secret limit team/demo KEY --ref refs/tag/v1", "matches no ref"),
        ("repo add team/demo URL --protected-ref refs/pull/**", "expected branches or tags"),
        ("repo add team/demo URL --share-with team/", "expected one name"),
        ("repo add team/new URL --renamed", "there is no repository"),
        ("secret limit team/demo NONE --ref main", "NONE"),
        ("environment set team/demo live --wait 31d", "30 days"),
        ("repo add team/demo URL --submodule https://other.example/a/b", "another server"),
    ] {
        let done = team.cli(words).await;
        assert!(done.code != 0 && done.stderr.contains(why), "{words}: {}", done.stderr);
    }
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_token_fetches_only_listed_submodules_and_shared_actions() {
    let steps = "[{uses: actions/checkout@v4, with: {submodules: true}}, {run: cat lib/NOTE}]";
    let team = team(&format!("on: push\njobs: {{a: {{runs-on: linux, steps: {steps}}}}}")).await;
    team.add_library();
    team.push(MAIN).await.is("protected_ref", "failed").says(0, "--submodule team/lib");
    team.set("repo add team/demo URL --submodule ../lib.git").await;
    team.push(MAIN).await.says(0, "note of lib");
    team.set("repo add team/demo URL --no-submodule").await;
    team.push(MAIN).await.is("protected_ref", "failed");

    team.git.commit(FILE, "on: push\njobs: {a: {runs-on: linux, steps: [uses: team/lib@v1]}}").unwrap();
    team.register("team/lib", json!({ "shares_actions": true })).await;
    assert_eq!(team.node.get("/v1/repos/team/lib").await.1["shares_actions_with"], json!(["team/*"]));
    team.push(MAIN).await.says(0, "from lib");
    team.register("team/lib", json!({ "shares_actions_with": ["team/demo2", "pay/*"] })).await;
    let ended = team.push(MAIN).await;
    ended.is("protected_ref", "failed").says(0, "cannot use the action \"team/lib@v1\"");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_source_has_neither_the_mirror_nor_the_caches_nor_the_runs() {
    let team = team(&CACHES.replace("MODE\n    s", "s")).await;
    let old = team.in_git(&["rev-parse", "main"]);
    let run = team.push(MAIN).await.run;
    let other = fixtures::GitServer::start(&format!(
        "on: push\njobs: {{a: {{runs-on: linux, steps: [{{uses: actions/checkout@v4, with: {{ref: '{old}'}}}}]}}}}"
    ))
    .unwrap();
    team.set(&format!("repo add team/demo {} --anonymous --replace", other.url())).await;
    assert_eq!(team.node.get("/v1/repos/team/demo/caches").await.1["items"], json!([]));
    let rerun = team.cli(&format!("run rerun {}", run["id"].as_str().unwrap())).await;
    assert!(rerun.stderr.contains("replaced by another source"), "{}", rerun.stderr);
    let ended = team.run("push", &json!({ "ref": MAIN, "after": other.head().unwrap() })).await;
    ended.is("protected_ref", "failed").says(0, &old);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn data_directory_is_closed_to_other_users() {
    let node = Alone::with(|config| {
        std::fs::create_dir(&config.node.data_dir).unwrap();
        std::fs::set_permissions(&config.node.data_dir, std::fs::Permissions::from_mode(0o755)).unwrap();
    })
    .await;
    assert_eq!(node.data_dir().metadata().unwrap().permissions().mode() & 0o777, 0o700);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn release_that_checks_out_its_tag_at_the_tip_of_main_stays_trusted() {
    let workflow = "on: push
jobs:
  release:
    runs-on: linux
    environment: gate
    steps: [{ uses: actions/checkout@v4, with: { ref: v1 } }]";
    let team = Team::start(workflow, |_| {}).await;
    team.set("environment set team/demo gate --approval").await;

    for (git_ref, influences) in [("refs/heads/main", 0), ("refs/heads/side", 1)] {
        team.git.commit("NOTE", git_ref).unwrap();
        let run = team.send("push", &team.push_of("refs/heads/main", "ann")).await.remove(0);
        team.in_git(&["tag", "-f", "v1", &team.commit_at(git_ref, "version 1")]);
        team.set(&format!("job approve {run}/release")).await;
        let ended = team.ended(&run).await;
        ended.is("protected_ref", "succeeded");
        assert_eq!(
            ended.run["jobs"][0]["influences"].as_array().map_or(0, Vec::len),
            influences,
            "{}",
            ended.run
        );
    }
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn files_for_gitea_have_the_token_under_its_other_names() {
    let workflow = r#"on: push
jobs:
  test:
    runs-on: linux
    steps:
      - run: echo "got <${{ secrets.GITEA_TOKEN }}> <$FORGEJO_TOKEN>"
"#;
    let plain = "on: push\njobs: { test: { runs-on: linux, steps: [run: 'true'] } }";
    let team = Team::start(plain, crate::shells::configure).await;
    team.git.commit(".gitea/workflows/ci.yml", workflow).unwrap();
    team.node.put("/v1/repos/team/demo/secrets/GITHUB_TOKEN", json!({ "value": "sesame" })).await;
    team.push(MAIN).await.says(0, "got <***> <***>");
    team.node.stop().await;
}
