//! Sets up organisations, people and repositories in a running Gitea, and reads what Troupe has told it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fixtures::git;
use reqwest::{Method, Url};
use serde_json::{Value, json};

use crate::until;

/// Of every account that is created here.
pub(super) const PASSWORD: &str = "another-password";
/// The account whose token the connection gets. It owns the organisations, but does not administer Gitea.
const BOT: &str = "troupe-bot";

pub struct Gitea {
    pub(super) url: String,
    /// `NAME:PASSWORD`.
    administrator: String,
    http: reqwest::Client,
}

impl Gitea {
    #[must_use]
    pub fn new(url: String, administrator: String) -> Self {
        drop(rustls::crypto::ring::default_provider().install_default());
        Self { url, administrator, http: reqwest::Client::builder().no_proxy().build().unwrap() }
    }

    /// Calls the API as the administrator. A body of null is left out.
    async fn call(&self, method: Method, path: &str, body: Value) -> Value {
        let (name, password) = self.administrator.split_once(':').expect("NAME:PASSWORD");
        let request = self.http.request(method, format!("{}/api/v1/{path}", self.url));
        let request = if body.is_null() { request } else { request.json(&body) };
        let answer = request.basic_auth(name, Some(password)).send().await.unwrap();
        let status = answer.status();
        let text = answer.text().await.unwrap();
        assert!(status.is_success(), "Gitea answers {status} for {path}: {text}");
        serde_json::from_str(&text).unwrap_or_default()
    }

    pub(super) async fn add_person(&self, name: &str) {
        let email = format!("{name}@example.com");
        let person =
            json!({ "username": name, "email": email, "password": PASSWORD, "must_change_password": false });
        self.call(Method::POST, "admin/users", person).await;
    }

    /// Creates the connection's account, and returns its token.
    pub(super) async fn add_bot(&self) -> String {
        self.add_person(BOT).await;
        self.add_bot_token().await
    }

    pub(super) async fn revoke_bot_token(&self) {
        self.call(Method::DELETE, &format!("users/{BOT}/tokens/troupe"), Value::Null).await;
    }

    pub(super) async fn add_bot_token(&self) -> String {
        let scopes = ["write:repository", "write:user", "read:organization"];
        let token = json!({ "name": "troupe", "scopes": scopes });
        let created = self.call(Method::POST, &format!("users/{BOT}/tokens"), token).await;
        created["sha1"].as_str().unwrap().to_owned()
    }

    /// `visibility` is `private` or `public`.
    pub(super) async fn add_organization(&self, name: &str, visibility: &str) {
        let organization = json!({ "username": name, "visibility": visibility });
        self.call(Method::POST, &format!("admin/users/{BOT}/orgs"), organization).await;
    }

    /// Creates a person who administers all repositories of an organisation.
    pub(super) async fn add_lead(&self, organization: &str, person: &str) {
        self.add_person(person).await;
        let team = json!({ "name": "leads", "permission": "admin", "includes_all_repositories": true });
        let team = self.call(Method::POST, &format!("orgs/{organization}/teams"), team).await;
        self.call(Method::PUT, &format!("teams/{}/members/{person}", team["id"]), Value::Null).await;
    }

    pub(super) async fn remove_member(&self, organization: &str, person: &str) {
        self.call(Method::DELETE, &format!("orgs/{organization}/members/{person}"), Value::Null).await;
    }

    /// Creates a repository with one workflow.
    pub(super) async fn add_repo(&self, repo: &str, is_private: bool, workflow: &str) {
        let (organization, name) = repo.split_once('/').expect("OWNER/NAME");
        let settings = json!({ "name": name, "private": is_private, "default_branch": "main" });
        self.call(Method::POST, &format!("orgs/{organization}/repos"), settings).await;
        let file = json!({ "content": STANDARD.encode(workflow), "message": "Add a workflow" });
        self.call(Method::POST, &format!("repos/{repo}/contents/.github/workflows/ci.yml"), file).await;
        // Gitea handles pushes in a queue. A webhook that is created before that would still get this one.
        until(format!("Gitea has handled the first push to {repo}"), async || {
            let feed = self.call(Method::GET, &format!("repos/{repo}/activities/feeds"), Value::Null).await;
            feed.as_array()?.iter().any(|entry| entry["op_type"] == "commit_repo").then_some(())
        })
        .await;
    }

    pub(super) async fn rename(&self, repo: &str, new_repo: &str) {
        let (_, name) = new_repo.split_once('/').expect("OWNER/NAME");
        self.call(Method::PATCH, &format!("repos/{repo}"), json!({ "name": name })).await;
    }

    /// Pushes a new commit to the default branch with git, and returns it. None stands for the connection's account.
    pub(super) fn push(&self, repo: &str, person: Option<&str>, message: &str) -> String {
        let dir = tempfile::tempdir().unwrap();
        let person = person.unwrap_or(BOT);
        let mut url = Url::parse(&format!("{}/{repo}.git", self.url)).unwrap();
        url.set_username(person).and(url.set_password(Some(PASSWORD))).unwrap();
        let git = |args: &[&str]| git(dir.path(), args).unwrap();
        git(&["clone", "--quiet", url.as_str(), "."]);
        git(&["config", "user.name", person]);
        git(&["config", "user.email", &format!("{person}@example.com")]);
        std::fs::write(dir.path().join("change.txt"), message).unwrap();
        git(&["add", "--all"]);
        git(&["commit", "--quiet", "--message", message]);
        git(&["push", "--quiet"]);
        git(&["rev-parse", "HEAD"]).trim().to_owned()
    }

    /// Waits for the final status of a commit, which must be green. Returns its link.
    pub(super) async fn green_status(&self, repo: &str, commit: &str) -> String {
        let status = until(format!("{commit} of {repo} has a final status"), async || {
            let all =
                self.call(Method::GET, &format!("repos/{repo}/commits/{commit}/status"), Value::Null).await;
            // The names of the jobs' statuses begin with that of the run's.
            let of_run = all["statuses"]
                .as_array()?
                .iter()
                .filter(|status| status["context"] != "troupe")
                .min_by_key(|status| status["context"].as_str().map(str::len));
            of_run.filter(|status| status["status"] != "pending").cloned()
        })
        .await;
        assert_eq!(status["status"], "success", "{status}");
        status["target_url"].as_str().unwrap().to_owned()
    }
}
