//! An organisation on GitHub loses a tenth of its webhooks, and the cluster loses its leader. `TROUPE_REPOS` sets the
//! number of repositories. `TROUPE_SEED` adds random elections and stalls, as a busy machine has them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use chaos::client::Client;
use chaos::cluster::{Cluster, Plan};
use chaos::missing;
use fixtures::mock_forge::ApiCall;
use fixtures::wait::{self, Wait};
use fixtures::{MockForge, PrivateGit};
use rand::prelude::*;
use reqwest::Method;
use reqwest::redirect::Policy;
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::time::sleep;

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

/// What a failure is explained from.
struct Scene<'a> {
    cluster: &'a Cluster,
    forge: &'a MockForge,
    receiver: usize,
    /// The names of the repositories.
    repos: &'a [String],
}

impl Scene<'_> {
    fn client(&self) -> Client {
        Client::of(&self.cluster.nodes[self.receiver])
    }

    /// Waits until `done` lists all repositories. The comparison gets to one of them every three seconds.
    async fn until_all_have(&self, what: &str, done: impl AsyncFn() -> BTreeSet<String>) {
        let mut lacking = Vec::new();
        let look = async || {
            let done = done().await;
            lacking = Vec::from_iter(self.repos.iter().filter(|repo| !done.contains(*repo)));
            wait::saw(format!("these have not: {lacking:?}"));
            lacking.is_empty().then_some(())
        };

        let count = self.repos.len() as u64;
        let wait = Wait::new(format!("all repositories have {what}"))
            .limit(Duration::from_secs(180 + 5 * count))
            .every(Duration::from_millis(20 * count));
        if let Err(timed_out) = wait.try_until(look).await {
            panic!("{timed_out}\n{}", self.describe(lacking[0]).await);
        }
    }

    /// Returns what the forge and the cluster know about a repository.
    async fn describe(&self, repo: &str) -> String {
        let mut text = format!("--- calls of the forge about {repo}\n");
        for call in self.forge.calls().iter().filter(|call| repo_of_call(call).as_deref() == Some(repo)) {
            text +=
                &format!("{:.1?} ago: {} {} {}\n", call.at.elapsed(), call.code, call.method, call.target);
        }

        let client = self.client();
        missing::add_answer(&mut text, &client, &format!("/v1/repos/{}", repo.replace('/', "%2F"))).await;
        missing::add_answer(&mut text, &client, &format!("/v1/deliveries?repo={repo}")).await;
        let runs = missing::add_answer(&mut text, &client, &format!("/v1/runs?repo={repo}")).await;
        let unsuccessful =
            runs["items"].as_array().into_iter().flatten().filter(|run| run["outcome"] != "succeeded");
        let ids = Vec::from_iter(unsuccessful.filter_map(|run| run["id"].as_str()));
        text + &missing::describe(self.cluster, &ids).await
    }

    /// Returns the cookie of a session.
    async fn sign_in(&self) -> String {
        let node = &self.cluster.nodes[self.receiver];
        let http = reqwest::Client::builder().redirect(Policy::none()).build().unwrap();
        chaos::until("a link signs in", async || {
            let made = node.request(Method::POST, "/v1/sign-in-links").json(&json!({})).send().await.ok()?;
            let link: Value = made.json().await.ok()?;
            let answer = http.get(node.url() + link["path"].as_str()?).send().await.ok()?;
            Some(answer.headers().get("set-cookie")?.to_str().ok()?.split(';').next()?.to_owned())
        })
        .await
    }

    /// Returns the repositories whose page of branches has this commit. The API does not list branches.
    async fn showing_commit(&self, cookie: &str, commit: &str) -> BTreeSet<String> {
        let client = self.client();
        let mut showing = BTreeSet::new();
        for repo in self.repos {
            let request = client.request(Method::GET, &format!("/branches/{repo}")).header("cookie", cookie);
            let Ok(answer) = request.send().await else { break };
            if !answer.text().await.is_ok_and(|page| page.contains(&commit[..7])) {
                // They are enabled in this order, so asking for the others would only add load.
                break;
            }
            showing.insert(repo.clone());
        }
        showing
    }

    /// Returns the repositories whose refs were asked for since a time.
    fn listed_since(&self, since: Instant) -> BTreeSet<String> {
        let calls = self.forge.calls();
        let lists = calls.iter().filter(|call| call.at >= since && call.target.contains("/pulls"));
        lists.filter_map(repo_of_call).collect()
    }

    /// Returns the repositories in which a run of this commit has succeeded on a branch.
    async fn built(&self, branch: &str, commit: &str) -> BTreeSet<String> {
        let git_ref = format!("refs/heads/{branch}");
        let runs = self.client().all("/v1/runs", "").await.unwrap_or_default();
        let is_wanted = |run: &&Value| {
            run["git_ref"] == git_ref && run["commit"] == commit && run["outcome"] == "succeeded"
        };
        runs.iter().filter(is_wanted).filter_map(|run| Some(run["repo"].as_str()?.to_owned())).collect()
    }
}

fn repo_of_call(call: &ApiCall) -> Option<String> {
    let name = call.target.strip_prefix("/repos/acme/")?.split(['/', '?']).next()?;
    Some(format!("acme/{name}"))
}

/// Hands the leadership to random peers, so that leaders change while they enable the repositories.
async fn force_elections(cluster: &Cluster, random: &mut StdRng) {
    for _ in 0..random.random_range(1..8) {
        sleep(Duration::from_millis(random.random_range(0..1000))).await;
        let node = &cluster.nodes[random.random_range(0..cluster.nodes.len())];
        let request =
            node.request(Method::POST, "/v1/cluster/transfer-leader").json(&json!({ "to": node.name }));
        drop(request.send().await);
    }
}

/// Freezes one of the last two peers at a time, often for longer than a proposal waits.
async fn stall_peers(cluster: &Cluster, random: &mut StdRng) {
    let running = Vec::from_iter(cluster.running());
    for _ in 0..random.random_range(1..8) {
        sleep(Duration::from_millis(random.random_range(0..5000))).await;
        let node = running[random.random_range(0..running.len())];
        node.signal(Signal::STOP);
        sleep(Duration::from_millis(random.random_range(500..6000))).await;
        node.signal(Signal::CONT);
    }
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
    let repos: usize = std::env::var("TROUPE_REPOS").map_or(10, |text| text.parse().unwrap());
    let mut random =
        std::env::var("TROUPE_SEED").ok().map(|text| StdRng::seed_from_u64(text.parse().unwrap()));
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
    let names = Vec::from_iter((0..repos).map(|number| format!("acme/app-{number}")));
    let leader = cluster.leader().await;
    let receiver = cluster.others(leader).0;
    connect(&cluster, &forge, receiver).await;
    if let Some(random) = &mut random {
        force_elections(&cluster, random).await;
    }
    let scene = Scene { cluster: &cluster, forge: &forge, receiver, repos: &names };
    // A first list builds nothing. So the pushes wait until it is recorded, and not only until the forge has answered.
    let cookie = scene.sign_in().await;
    scene.until_all_have("their first list", async || scene.showing_commit(&cookie, &commits[0]).await).await;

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
            // A busy machine may have elected another one. Without an election, the next comparison is minutes away.
            cluster.let_lead(leader).await;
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
    if let Some(random) = &mut random {
        stall_peers(&cluster, random).await;
    }

    let scene = Scene { cluster: &cluster, forge: &forge, receiver, repos: &names };
    scene.until_all_have("a comparison by a new leader", async || scene.listed_since(death.unwrap())).await;
    for branch in ["main", "topic"] {
        scene
            .until_all_have(&format!("a build of {branch}"), async || scene.built(branch, &commits[2]).await)
            .await;
    }
    let with_green_check = async || {
        let checks = forge.check_runs();
        let green = checks.iter().filter(|check| check.commit == commits[2] && check.conclusion == "success");
        let green_ids = BTreeSet::from_iter(green.map(|check| check.repo_id));
        ids.iter()
            .zip(&names)
            .filter(|(id, _)| green_ids.contains(id))
            .map(|(_, name)| name.clone())
            .collect()
    };
    scene.until_all_have("a green check", with_green_check).await;

    let runs = chaos::until("the runs are listed", async || scene.client().all("/v1/runs", "").await).await;
    let different = BTreeSet::from_iter(
        runs.iter().map(|run| json!([run["repo"], run["git_ref"], run["commit"]]).to_string()),
    );
    assert_eq!(different.len(), runs.len(), "a commit was built twice for one branch");
    report(&forge, first_push, runs.len());
}
