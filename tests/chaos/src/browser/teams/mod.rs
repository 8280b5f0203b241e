//! Takes two teams through Troupe with a real Gitea. `scripts/dev/test-teams.sh` starts Gitea and runs this.

mod gitea;
mod tour;
mod visitor;

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use reqwest::StatusCode;
use tokio::io::AsyncBufReadExt;
use tokio::net::TcpListener;

use super::audit::Audit;
use crate::addresses::Network;
use crate::cluster::{Cluster, Plan};
use crate::node::Node;
use crate::{binary, until};
pub use gitea::Gitea;
use visitor::Visitor;

const WORKFLOW: &str = include_str!("ci.yml");
const ADAS_REPO: &str = "acme/web";
const RENAMED_REPO: &str = "acme/shop";
const BOBS_REPO: &str = "globex/billing";
/// Enabled by the connection's rule for its organisation.
const PUBLIC_REPO: &str = "commons/site";
const DEPLOY_KEY: &str = "stored-before-the-rename";
/// Far above the five minutes that are promised. It only ends a test that hangs.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(900);
/// A browser may open a connection and send nothing.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

struct Story {
    gitea: Gitea,
    cluster: Cluster,
    audit: Audit,
}

/// Prints what it has shown, and panics at the first thing that does not hold.
pub async fn run(gitea: Gitea, pictures: PathBuf, renewal_seconds: Option<u64>) {
    let bot_token = fill_gitea(&gitea).await;
    let cluster = start_node(&gitea, renewal_seconds).await;
    let mut story = Story { gitea, cluster, audit: Audit::new(pictures).with_whole_pages() };
    let administrator = Visitor::start("the administrator", story.node()).await;
    let ada = Visitor::start("ada", story.node()).await;
    let bob = Visitor::start("bob", story.node()).await;

    story.connect_gitea(&administrator, &bot_token).await;
    story.enable(&ada, ADAS_REPO).await;
    story.enable(&bob, BOBS_REPO).await;
    let adas_run = story.push_and_see_green(&ada, ADAS_REPO).await;
    let bobs_run = story.push_and_see_green(&bob, BOBS_REPO).await;
    check_hidden(&ada, BOBS_REPO, &bobs_run).await;
    check_hidden(&bob, ADAS_REPO, &adas_run).await;
    story.log_in_terminal(&ada).await;
    story.rename(&ada).await;
    story.push_while_stopped(&ada).await;
    story.replace_revoked_token(&administrator, &ada).await;
    story.read_public_run(&administrator, &adas_run).await;
    story.tour_maintainer_pages(&ada).await;
    story.remove_person(&bob).await;
    story.tour_administrator_pages(&administrator, &ada).await;
    assert!(story.audit.faults.is_empty(), "{}", story.audit.faults.join("\n"));
}

/// Returns the token for the connection.
async fn fill_gitea(gitea: &Gitea) -> String {
    let token = gitea.add_bot().await;
    for (organization, lead) in [("acme", "ada"), ("globex", "bob")] {
        gitea.add_organization(organization, "private").await;
        gitea.add_lead(organization, lead).await;
    }
    gitea.add_organization("commons", "public").await;
    for repo in [ADAS_REPO, "acme/design-system", BOBS_REPO, PUBLIC_REPO] {
        gitea.add_repo(repo, repo != PUBLIC_REPO, WORKFLOW).await;
    }
    token
}

async fn start_node(gitea: &Gitea, renewal_seconds: Option<u64>) -> Cluster {
    let mut plan = Plan::fake(1);
    let network = Network::unique();
    plan.more = format!("actions = {{ source = '{}' }}\n", gitea.url);
    plan.http = format!(", public_url = 'http://{}:7070'", network.node(1));
    plan.http.extend(renewal_seconds.map(|seconds| format!(", role_renewal_seconds = {seconds}")));
    let mut cluster = Cluster::create_stopped(&plan, tempfile::tempdir().unwrap(), network).await;
    cluster.start_all();
    let token = until("the node has written the first token", async || cluster.first_token()).await;
    cluster.set_token(&token);
    cluster.agreed().await;
    cluster
}

/// Checks that no page names another team's organisation, and that its pages look like those of a missing one.
async fn check_hidden(visitor: &Visitor, repo: &str, run: &str) {
    let (organization, _) = repo.split_once('/').unwrap();
    for path in ["/", "/runs", "/repos", "/enable", "/queue", "/nodes", "/nodes/node-1", "/account"] {
        visitor.go(path).await;
        visitor.sees(".account", visitor.name).await;
        assert!(!visitor.source().await.contains(organization), "{path} tells {} of {repo}", visitor.name);
    }
    for (page, hidden, missing) in [
        ("repos", repo, "nobody/nothing"),
        ("settings", repo, "nobody/nothing"),
        ("runs", run, "01J9ZC3V000000000000000000"),
    ] {
        let read = async |name: &str| {
            visitor.go(&format!("/{page}/{name}")).await;
            visitor.browser.eval("one('main').innerText").await.as_str().unwrap().replace(name, "NAME")
        };
        assert_eq!(read(hidden).await, read(missing).await);
    }
    let _not_found = visitor.browser.errors().await;
    println!("{} sees nothing of {repo}", visitor.name);
}

/// Hangs up on every request until the webhook of this commit has come. Gitea sends it some time after the push, so
/// it might otherwise reach the node after its start.
async fn drop_webhook(port: TcpListener, commit: &str) {
    let has_commit = async |stream| {
        let mut lines = tokio::io::BufReader::new(stream).lines();
        let is_webhook = lines.next_line().await.ok()??.starts_with("POST /v1/hooks/");
        while is_webhook && !lines.next_line().await.ok()??.contains(commit) {}
        is_webhook.then_some(())
    };
    until("Gitea has sent the webhook", async || {
        let request = async { has_commit(port.accept().await.ok()?.0).await };
        tokio::time::timeout(REQUEST_TIMEOUT, request).await.ok()?
    })
    .await;
}

/// Returns a command that has no token, and whose configuration is in `home`.
fn troupe_at(home: &Path, args: &[&str]) -> Command {
    let mut command = Command::new(binary::troupe());
    command.args(args).env_clear().env("HOME", home).stdin(Stdio::null());
    command
}

impl Story {
    fn node(&self) -> &Node {
        &self.cluster.nodes[0]
    }

    async fn check(&mut self, visitor: &Visitor, name: &str) {
        self.audit.check(&visitor.browser, &format!("teams-{name}")).await;
    }

    /// Checks a page with the status 4xx, which the browser reports as an error.
    async fn check_refusal(&mut self, visitor: &Visitor, name: &str) {
        let errors = visitor.browser.errors().await;
        assert!(errors.iter().all(|error| error.contains("a status of 4")), "{errors:?}");
        self.check(visitor, name).await;
    }

    async fn connect_gitea(&mut self, administrator: &Visitor, bot_token: &str) {
        administrator.go("/").await;
        administrator.submit(&[("token", &self.node().token)], "Sign in").await;
        self.check(administrator, "overview-without-forge").await;
        administrator.click("a", "Connect a forge").await;
        self.check(administrator, "connections-empty").await;
        administrator.click("a", "Gitea").await;
        self.check(administrator, "connect-gitea").await;
        let fields = [
            ("url", self.gitea.url.as_str()),
            ("token", bot_token),
            ("groups", "acme\nglobex\ncommons"),
            ("enable_all", "commons"),
        ];
        administrator.submit(&fields, "Connect").await;
        administrator.sees("#connection-gitea", "Working").await;
        administrator.print_steps("to connect Gitea");
    }

    async fn enable(&mut self, lead: &Visitor, repo: &str) {
        lead.go("/").await;
        self.check(lead, "sign-in").await;
        lead.sign_in_first_time().await;
        self.check(lead, "overview-without-repos").await;
        lead.click("a", "Enable repositories").await;
        lead.click(&format!("button[value='{repo}']"), "Enable").await;
        lead.sees("h1", repo).await;
        lead.print_steps(&format!("from the sign-in page to {repo} enabled"));

        lead.sees(".workflow:has([title='.github/workflows/ci.yml'])", "No result").await;
        lead.sees("main", "Schedule").await;
        lead.sees("main", "No runs yet").await;
        println!("the workflow of {repo} and its schedule are listed before any push");
        self.check(lead, "repo-enabled").await;
    }

    /// Follows the link of the commit's green status in Gitea. Returns the run's id and its job's log.
    async fn open_green_run(&self, visitor: &Visitor, repo: &str, commit: &str) -> (String, String) {
        let link = self.gitea.green_status(repo, commit).await;
        visitor.browser.open(&link).await;
        visitor.sees("#status", "Succeeded").await;
        let run = link.rsplit_once("/runs/").expect("a link to a run").1.to_owned();
        let log = self.node().log_of(&format!("{run}.0/1")).await;
        (run, log)
    }

    async fn push_and_see_green(&mut self, lead: &Visitor, repo: &str) -> String {
        let commit = self.gitea.push(repo, Some(lead.name), "Say hello");
        // The repository's page is still open, and shows the run by itself.
        lead.sees(".row:has(> .succeeded)", "Say hello").await;
        self.check(lead, "repo").await;
        let (run, log) = self.open_green_run(lead, repo, &commit).await;
        assert!(
            log.contains(&format!("{} pushed 'Say hello'; the key has 0 characters", lead.name)),
            "{log}"
        );
        println!("a push to {repo} is green on the page and in Gitea");
        run
    }

    async fn log_in_terminal(&mut self, person: &Visitor) {
        let home = tempfile::tempdir().unwrap();
        let mut login = troupe_at(home.path(), &["login", &self.node().url()]);
        let mut login = login.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let mut said = BufReader::new(login.stderr.take().unwrap()).lines().map(Result::unwrap);
        let link = said.find(|line| line.contains("/account/login")).expect("a link");
        let code = said.find(|line| line.contains("this code")).expect("a code");
        person.browser.open(link.trim()).await;
        self.check(person, "login").await;
        person.submit(&[("code", code.rsplit(' ').next().unwrap())], "Confirm").await;
        person.sees("h1", "The command line is signed in").await;
        self.check(person, "login-done").await;
        assert!(login.wait().unwrap().success(), "{:?}", Vec::from_iter(said));

        let output = |args: &[&str]| {
            let output = troupe_at(home.path(), args).output().unwrap();
            assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
            String::from_utf8(output.stdout).unwrap()
        };
        let me = output(&["whoami"]);
        let repos = output(&["repo", "list"]);
        assert!(me.lines().next().is_some_and(|line| line.ends_with(person.name)), "{me}");
        assert!(repos.contains(ADAS_REPO) && !repos.contains(BOBS_REPO), "{repos}");
        println!("after `troupe login`, `troupe whoami` and `troupe repo list` print:\n{me}{repos}");
    }

    async fn rename(&mut self, lead: &Visitor) {
        lead.go(&format!("/repos/{ADAS_REPO}")).await;
        lead.click("a", "Settings").await;
        self.check(lead, "settings-empty").await;
        lead.click("a", "Add secret").await;
        self.check(lead, "secret").await;
        lead.submit(&[("name", "DEPLOY_KEY"), ("value", DEPLOY_KEY)], "Save").await;
        lead.sees(".row", "DEPLOY_KEY").await;

        self.gitea.rename(ADAS_REPO, RENAMED_REPO).await;
        let start = Instant::now();
        let commit = self.gitea.push(RENAMED_REPO, Some(lead.name), "Use the new name");
        let (_, log) = self.open_green_run(lead, RENAMED_REPO, &commit).await;
        assert!(log.contains(&format!("the key has {} characters", DEPLOY_KEY.len())), "{log}");
        lead.go("/repos").await;
        lead.sees("a.name", RENAMED_REPO).await;
        assert!(!lead.source().await.contains(ADAS_REPO));
        let seconds = start.elapsed().as_secs();
        println!("{seconds} s after a rename, a push is green with the earlier secret, under the new name");
    }

    async fn push_while_stopped(&mut self, lead: &Visitor) {
        self.cluster.nodes[0].stop();
        let port = TcpListener::bind((self.node().address, 7070)).await.unwrap();
        let commit = self.gitea.push(RENAMED_REPO, Some(lead.name), "Push while Troupe is down");
        drop_webhook(port, &commit).await;
        self.cluster.start_node(0);
        let start = Instant::now();
        let (_, log) = self.open_green_run(lead, RENAMED_REPO, &commit).await;
        assert!(log.contains("ada pushed 'Push while Troupe is down'"), "{log}");
        println!(
            "a push while the node was stopped is green {} s after its start",
            start.elapsed().as_secs()
        );
        let _node_was_down = lead.browser.errors().await;
    }

    async fn replace_revoked_token(&mut self, administrator: &Visitor, lead: &Visitor) {
        self.gitea.revoke_bot_token().await;
        let commit = self.gitea.push(RENAMED_REPO, Some(lead.name), "Push with a dead connection");
        lead.go(&format!("/repos/{RENAMED_REPO}")).await;
        lead.sees(".notice", "The last fetch failed").await;
        self.check(lead, "repo-failing").await;
        lead.go("/repos").await;
        self.check(lead, "repos-failing").await;
        administrator.go("/connections").await;
        let _node_was_down = administrator.browser.errors().await;
        administrator.sees("#connection-gitea", "Failing").await;
        self.check(administrator, "connections-failing").await;

        administrator.click("a", "Change").await;
        administrator.submit(&[("token", &self.gitea.add_bot_token().await)], "Save").await;
        let start = Instant::now();
        self.open_green_run(lead, RENAMED_REPO, &commit).await;
        let seconds = start.elapsed().as_secs();
        println!(
            "a revoked token shows on the pages; {seconds} s after it is replaced, the waiting push is green"
        );
    }

    async fn read_public_run(&mut self, administrator: &Visitor, private_run: &str) {
        // It begins as public, because it is public in Gitea.
        for label in ["Make private", "Make public"] {
            administrator.go(&format!("/settings/{PUBLIC_REPO}")).await;
            administrator.click("a", label).await;
            administrator.click("button", label).await;
        }
        let stranger = Visitor::start("eve", self.node()).await;
        let commit = self.gitea.push(PUBLIC_REPO, None, "Publish the site");
        let (run, _) = self.open_green_run(&stranger, PUBLIC_REPO, &commit).await;
        stranger.sees(".account", "Sign in").await;
        self.check(&stranger, "public-run").await;
        for (name, path) in
            [("public-log", format!("/jobs/{run}.0")), ("public-repo", format!("/repos/{PUBLIC_REPO}"))]
        {
            stranger.go(&path).await;
            stranger.sees(".account", "Sign in").await;
            self.check(&stranger, name).await;
        }

        self.gitea.add_person(stranger.name).await;
        stranger.go(&format!("/runs/{private_run}")).await;
        stranger.sign_in_first_time().await;
        stranger.sees("[role=alert]", "Cannot sign in").await;
        self.check_refusal(&stranger, "sign-in-refused").await;
        println!("somebody in no listed organisation reads a public run, and cannot sign in");
    }

    async fn remove_person(&mut self, person: &Visitor) {
        person.go("/account").await;
        person.click("a", "Create token").await;
        self.check(person, "token").await;
        person.submit(&[("name", "release script")], "Create token").await;
        self.check(person, "token-created").await;
        let token = person.browser.eval("one('#secret').textContent").await;
        let http = reqwest::Client::new();
        let url = format!("{}/v1/repos/{BOBS_REPO}", self.node().url());
        let status =
            async || http.get(&url).bearer_auth(token.as_str().unwrap()).send().await.unwrap().status();

        // Signing in renews the roles, so the removal comes at the worst time.
        person.browser.click(".account summary", "").await;
        person.click(".account button", "Sign out").await;
        person.forget_steps();
        person.click("a", "Sign in with gitea").await;
        person.print_steps("to sign in again");
        person.go(&format!("/repos/{BOBS_REPO}")).await;
        person.sees("h1", BOBS_REPO).await;
        assert_eq!(status().await, StatusCode::OK);
        self.gitea.remove_member("globex", person.name).await;
        let start = Instant::now();
        let mut ticks = tokio::time::interval(Duration::from_millis(250));
        while status().await == StatusCode::OK {
            assert!(start.elapsed() < REMOVAL_TIMEOUT, "{} still has access", person.name);
            ticks.tick().await;
        }
        let token_seconds = start.elapsed().as_secs();
        assert_eq!(status().await, StatusCode::UNAUTHORIZED);
        person.sees("h1", "Sign in").await;
        println!(
            "{} is removed in Gitea: the token is refused after {token_seconds} s, the open page closes after {} s",
            person.name,
            start.elapsed().as_secs()
        );
        person.click("a", "Sign in with gitea").await;
        person.sees("[role=alert]", "Cannot sign in").await;
    }
}
