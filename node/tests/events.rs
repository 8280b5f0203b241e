//! Events that are neither pushes nor pull requests, from the webhook to the run.

use fixtures::{GitServer, git};
use reqwest::StatusCode;
use serde_json::{Value, json};

use crate::support::{Alone, SECRET};

/// A workflow whose jobs never run.
fn workflow(on: &str) -> String {
    format!("on: {on}\njobs:\n  a:\n    runs-on: elsewhere\n    steps: [{{ run: 'true' }}]\n")
}

/// A node with the repository of this server.
async fn start(server: &GitServer) -> Alone {
    let node = Alone::start().await;
    let body = json!({ "clone_url": server.url(), "webhook_secret": SECRET });
    assert_eq!(node.put("/v1/repos/demo", body).await.0, StatusCode::CREATED);
    node
}

/// Adds repository and sender to a payload.
fn hub(mut body: Value) -> Value {
    body["repository"] = json!({ "full_name": "demo", "default_branch": "main" });
    body["sender"] = json!({ "login": "eve" });
    body
}

/// Commits a file to a new branch that starts at `main`.
fn branch(server: &GitServer, name: &str, path: &str) -> String {
    git(&server.repo(), &["checkout", "-q", "-b", name, "main"]).unwrap();
    let commit = server.commit(path, name).unwrap();
    git(&server.repo(), &["checkout", "-q", "main"]).unwrap();
    commit
}

/// As [`branch`], for a pull request from a fork: the commit is on no branch.
fn request(server: &GitServer, number: u32, path: &str) -> Value {
    let name = format!("fork-{number}");
    let head = branch(server, &name, path);
    git(&server.repo(), &["update-ref", &format!("refs/pull/{number}/head"), &head]).unwrap();
    git(&server.repo(), &["branch", "-q", "-D", &name]).unwrap();
    let side =
        |name: &str, sha: &str, of: &str| json!({ "ref": name, "sha": sha, "repo": { "full_name": of } });
    json!({ "number": number, "title": "Please", "user": { "login": "eve" },
        "head": side(&name, &head, "eve/demo"), "base": side("main", &server.head().unwrap(), "demo") })
}

/// The ref and commit of each run of an event.
async fn built(node: &Alone, event: &str, id: &str, body: Value) -> Vec<(String, String)> {
    let (status, answer) = node.event(event, id, &hub(body)).await;
    assert_eq!(status, StatusCode::ACCEPTED, "{answer}");
    let mut built = Vec::new();
    for run in node.runs_of(&answer["delivery"]).await {
        let (_, run) = node.get(&format!("/v1/runs/{run}")).await;
        assert_eq!((&run["event"], &run["error"]), (&json!(event), &Value::Null), "{run}");
        let text = |field: &str| run[field].as_str().unwrap().to_owned();
        built.push((text("git_ref"), text("commit")));
    }
    built
}

#[tokio::test(flavor = "multi_thread")]
async fn each_event_builds_the_ref_and_commit_that_github_documents() {
    let on = "{release: , create: , deployment: , pull_request_review: , issues: , merge_group: {branches: [main]}}";
    let server = GitServer::start(&workflow(on)).unwrap();
    git(&server.repo(), &["tag", "v1"]).unwrap();
    let tagged = server.head().unwrap();
    let main = server.commit("later", "x").unwrap();
    let next = branch(&server, "next", "a");
    let group = branch(&server, "queue/pr-1", "b");
    let review = request(&server, 7, "c");
    let strangers = review["head"]["sha"].as_str().unwrap().to_owned();
    let node = start(&server).await;
    let merge = |base: &str| {
        json!({ "action": "checks_requested", "merge_group": { "head_ref": "refs/heads/queue/pr-1",
            "head_sha": group, "base_ref": base } })
    };
    let deployed = |git_ref: &str, sha: &str| json!({ "deployment": { "ref": git_ref, "sha": sha } });
    for (event, body, wanted) in [
        ("issues", json!({ "action": "opened", "issue": {} }), Some(("refs/heads/main", &main))),
        (
            "release",
            json!({ "action": "published", "release": { "tag_name": "v1" } }),
            Some(("refs/tags/v1", &tagged)),
        ),
        ("create", json!({ "ref": "next", "ref_type": "branch" }), Some(("refs/heads/next", &next))),
        ("deployment", deployed("next", &next), Some(("refs/heads/next", &next))),
        ("deployment", deployed("v1", &tagged), Some(("refs/tags/v1", &tagged))),
        ("deployment", deployed(&next, &next), Some(("", &next))),
        ("merge_group", merge("refs/heads/main"), Some(("refs/heads/queue/pr-1", &group))),
        ("merge_group", merge("refs/heads/next"), None),
        (
            "pull_request_review",
            json!({ "action": "submitted", "review": {}, "pull_request": review }),
            Some(("refs/pull/7/head", &strangers)),
        ),
    ] {
        let id = format!("{event} {body}").replace(|c: char| !c.is_ascii_alphanumeric(), "-");
        let found = built(&node, event, &id[..id.len().min(200)], body).await;
        let wanted = wanted.map(|(git_ref, commit)| (git_ref.to_owned(), commit.clone()));
        assert_eq!(found, Vec::from_iter(wanted), "{event}");
    }
    let state = node.store().state();
    let of_fork = state.runs.iter().filter(|(_, run)| run.event.from_fork).count();
    assert_eq!((of_fork, state.unapproved.iter().count()), (1, 1), "the review's run has no secrets");
    // A service may deploy a pull request of a stranger. That commit must not run with secrets.
    let (_, answer) = node.event("deployment", "d-1", &hub(deployed(&strangers, &strangers))).await;
    let path = format!("/v1/deliveries/{}", answer["delivery"].as_str().unwrap());
    let waits = node.get_until(&path, "has a reason", |seen| seen["reason"] != "").await;
    assert!(waits["reason"].as_str().unwrap().contains("was found on no branch"), "{waits}");
    assert_eq!(node.store().state().runs.iter().count(), state.runs.iter().count());
    node.stop().await;
}

/// The runs do not use the pull request, but its changes are what `paths` means.
#[tokio::test(flavor = "multi_thread")]
async fn paths_of_a_pull_request_target_are_those_that_the_pull_request_changes() {
    let server = GitServer::start(&workflow("{pull_request_target: {paths: ['src/**']}}")).unwrap();
    let requests = [(7, "src/a", 1), (8, "docs/a", 0)];
    let requests = requests.map(|(number, path, runs)| (request(&server, number, path), runs));
    let node = start(&server).await;
    for (request, runs) in requests {
        let body = hub(json!({ "action": "opened", "pull_request": request }));
        let (_, answer) = node.event("pull_request", &format!("d-{runs}"), &body).await;
        assert_eq!(node.runs_of(&answer["more"][0]).await.len(), runs, "{body}");
    }
    node.stop().await;
}

/// Busy repositories have many comments. What no workflow listens for is answered without a delivery.
#[tokio::test(flavor = "multi_thread")]
async fn an_event_becomes_a_delivery_only_if_the_default_branch_may_listen_for_it() {
    let server = GitServer::start(&workflow("push")).unwrap();
    let node = start(&server).await;
    let comment = |action: &str, text: &str| {
        hub(
            json!({ "action": action, "issue": { "number": 1, "title": "Broken" }, "comment": { "body": text } }),
        )
    };
    let push = |commit: &str| json!({ "ref": "refs/heads/main", "after": commit });
    assert_eq!(
        built(&node, "issue_comment", "c-1", comment("created", "one")).await,
        [],
        "nothing is known yet"
    );
    assert_eq!(built(&node, "push", "p-1", push(&server.head().unwrap())).await.len(), 1);
    let deliveries = || node.store().state().deliveries.iter().count();
    let before = deliveries();
    let (status, answer) = node.event("issue_comment", "c-2", &comment("created", "two")).await;
    assert_eq!((status, &answer["delivery"]), (StatusCode::OK, &Value::Null), "{answer}");
    assert_eq!(answer["reason"], "no workflow of the default branch runs for issue_comment created");
    assert_eq!(deliveries(), before);
    let text = workflow("{issue_comment: {types: [created]}}");
    let commit = server.commit(".github/workflows/more.yml", &text).unwrap();
    built(&node, "push", "p-2", push(&commit)).await;
    let before = deliveries();
    let (status, answer) = node.event("issue_comment", "c-3", &comment("deleted", "two")).await;
    assert_eq!((status, deliveries()), (StatusCode::OK, before), "{answer}");
    let found = built(&node, "issue_comment", "c-4", comment("created", "three")).await;
    assert_eq!(found, [("refs/heads/main".to_owned(), commit)]);
    node.stop().await;
}
