//! An organisation on GitHub loses a tenth of its webhooks, and the cluster loses its leader. `TROUPE_REPOS` sets the
//! number of repositories.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use chaos::client::Client;
use chaos::cluster::{Cluster, Plan};
use fixtures::wait::{self, Wait};
use fixtures::{MockForge, PrivateGit};
use reqwest::Method;
use serde_json::{Value, json};

const WORKFLOW: &str = "on: push\njobs: { test: { runs-on: linux, steps: [uses: actions/checkout@v4] } }";
/// How many repositories get two pushes to `main`. A run needs about six calls, so three runs in each of 500
/// repositories would not fit GitHub's hourly limit.
const MAX_PUSHED_TWICE: usize = 100;

async fn connect(cluster: &Cluster, forge: &MockForge, receiver: usize) {
    let url = cluster.nodes[receiver].url();
    let app = forge
        .register_application(
            &format!("{url}/login/hub/callback"),
            &format!("{url}/v1/connections/hub/webhook"),
        )
        .unwrap();
    forge.set_installed("acme", true);
    forge.set_app_events(&["check_run"]);
    let body = json!({
        "kind": "github", "url": forge.url(), "groups": ["acme"], "enable_all": ["acme"], "client_id": app.client_id,
        "client_secret": app.client_secret, "private_key": app.private_key, "webhook_secret": app.webhook_secret,
    });
    let request = cluster.nodes[receiver].request(Method::PUT, "/v1/connections/hub").json(&body);
    assert_eq!(request.send().await.unwrap().status(), 201);
}

/// Waits until nothing is missing. The comparison gets to one repository every three seconds.
async fn until_none_missing(what: &str, repos: usize, count_missing: impl AsyncFn() -> usize) {
    let look = async || {
        let missing = count_missing().await;
        wait::saw(format!("{missing} are missing"));
        (missing == 0).then_some(())
    };
    Wait::new(format!("all {what} are there"))
        .limit(Duration::from_secs(180 + 5 * repos as u64))
        .every(Duration::from_millis(20 * repos as u64))
        .until(look)
        .await;
}

/// Counts the repositories whose refs were listed since a time.
fn count_listed(forge: &MockForge, since: Instant) -> usize {
    let lists = forge.calls().into_iter().filter(|call| call.at >= since && call.target.contains("/pulls"));
    BTreeSet::from_iter(lists.map(|call| call.target)).len()
}

fn report(forge: &MockForge, since: Instant, jobs: usize) {
    let mut by_kind = BTreeMap::<String, [usize; 2]>::new();
    let hours = since.elapsed().as_secs_f64() / 3600.0;
    let calls = Vec::from_iter(forge.calls().into_iter().filter(|call| call.at >= since));
    for call in &calls {
        let words =
            call.target.split('?').next().unwrap().split('/').filter(|part| !part.contains(char::is_numeric));
        let counts =
            by_kind.entry(format!("{} {}", call.method, Vec::from_iter(words).join("/"))).or_default();
        *counts = [counts[0] + 1, counts[1] + usize::from(call.is_counted)];
    }
    let counted = calls.iter().filter(|call| call.is_counted).count();
    println!(
        "{jobs} jobs in {:.0} s: {} calls, of which {counted} count against the installation's limit",
        hours * 3600.0,
        calls.len()
    );
    by_kind.iter().for_each(|(kind, [all, counted])| println!("{all:6} {counted:6} {kind}"));
    assert!(calls.iter().all(|call| call.code != 403), "the rate limit was reached");
}

#[tokio::test(flavor = "multi_thread")]
async fn newest_commit_of_each_branch_is_built_once() {
    let repos = std::env::var("TROUPE_REPOS").map_or(10, |text| text.parse().unwrap());
    let mut cluster = Cluster::start_with(&Plan { labels: ", 'linux'", ..Plan::fake(3) }).await;
    let forge = MockForge::github().unwrap();
    let git = PrivateGit::named("acme/app", WORKFLOW, "", "").unwrap();
    let commits = ["0", "1", "2"].map(|text| git.commit("change", text).unwrap());
    fixtures::git(&git.repo(), &["branch", "topic"]).unwrap();
    let ids = Vec::from_iter((0..repos).map(|number| {
        std::os::unix::fs::symlink(git.repo(), git.repo().with_file_name(format!("app-{number}"))).unwrap();
        let id = forge.add_repo(&format!("acme/app-{number}"), &format!("{}-{number}", git.url()));
        forge.set_head(id, "main", &commits[0]).unwrap();
        id
    }));
    let leader = cluster.leader().await;
    let start = Instant::now();
    let receiver = cluster.others(leader).0;
    connect(&cluster, &forge, receiver).await;
    until_none_missing("first lists", repos, async || repos - count_listed(&forge, start)).await;

    // Connecting happens once, so the pushes need not share an hour's calls with it.
    forge.reset_rate_limits();
    let mut pushes = Vec::new();
    pushes.extend(ids.iter().take(MAX_PUSHED_TWICE).map(|&id| (id, "main", &commits[1])));
    for branch in ["topic", "main"] {
        pushes.extend(ids.iter().map(|&id| (id, branch, &commits[2])));
    }
    let first_push = Instant::now();
    let mut death = None;
    for (at, &(id, branch, commit)) in pushes.iter().enumerate() {
        if at == pushes.len() - repos.div_ceil(2) {
            cluster.nodes[leader].kill();
            death = Some(Instant::now());
        }
        // GitHub lists most lost webhooks as failed. It does not list those of a disabled webhook, or of an outage.
        if at % 20 == 13 && death.is_none() {
            forge.push_silently(id, branch, commit, "ada").unwrap();
        } else {
            forge.set_losing_webhooks(at % 10 == 3);
            forge.push(id, branch, commit, "ada").unwrap();
        }
    }
    forge.set_losing_webhooks(false);

    let client = Client::of(&cluster.nodes[receiver]);
    let all_runs = async || client.all("/v1/runs", "").await.unwrap_or_default();
    let is_newest = |run: &&Value| run["commit"] == commits[2] && run["outcome"] == "succeeded";
    until_none_missing("comparisons", repos, async || repos - count_listed(&forge, death.unwrap())).await;
    until_none_missing("builds", repos, async || {
        (2 * repos).saturating_sub(all_runs().await.iter().filter(is_newest).count())
    })
    .await;
    let count_green = || {
        BTreeSet::from_iter(
            forge
                .check_runs()
                .iter()
                .filter(|check| check.commit == commits[2] && check.conclusion == "success")
                .map(|check| check.repo_id),
        )
        .len()
    };
    until_none_missing("green checks", repos, async || repos - count_green()).await;
    let runs = all_runs().await;
    let different = BTreeSet::from_iter(
        runs.iter().map(|run| json!([run["repo"], run["git_ref"], run["commit"]]).to_string()),
    );
    assert_eq!(different.len(), runs.len(), "a commit was built twice for one branch");
    report(&forge, first_push, runs.len());
}
