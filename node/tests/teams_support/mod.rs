//! A node that is connected to a mock forge.

use fixtures::PrivateGit;
use fixtures::mock_forge::{MockForge, Role};
use reqwest::Method;
use serde_json::{Value, json};

use crate::support::Alone;
use crate::web::Browser;

pub struct Connected {
    pub node: Alone,
    pub forge: MockForge,
    /// The token with which the cluster calls the forge.
    pub token: String,
}

impl Connected {
    pub async fn node(renewal_seconds: u64) -> Alone {
        Alone::with(|config| {
            config.node.slots = 2;
            config.http.role_renewal_seconds = renewal_seconds;
            config.http.max_hook_bytes = 1 << 20;
            config.http.max_body_bytes = 1 << 20;
        })
        .await
    }

    /// Connects GitLab under the name `forge`. Members of `groups` may sign in.
    pub async fn to_gitlab(groups: &[&str], renewal_seconds: u64) -> Self {
        Self::with_gitlab(Self::node(renewal_seconds).await, groups).await
    }

    pub async fn with_gitlab(node: Alone, groups: &[&str]) -> Self {
        let forge = MockForge::gitlab().unwrap();
        forge.add_administrator("bot");
        groups.iter().for_each(|group| forge.set_member(group, "bot", Some(Role::Admin)));
        let token = forge.personal_token("bot");
        let body = json!({ "kind": "gitlab", "url": forge.url(), "token": token, "groups": groups });
        let (status, answer) = node.put("/v1/connections/forge", body).await;
        assert_eq!(status, 201, "{answer}");
        Self { node, forge, token }
    }

    /// Adds a private repository to the forge. Returns its id there, and the server that has its sources.
    pub fn add_repo(&self, name: &str, workflow: &str) -> (u64, PrivateGit) {
        let git = PrivateGit::named(name, workflow, "x-access-token", &self.token).unwrap();
        let id = self.forge.add_repo(name, &git.url());
        self.forge.set_head(id, "main", &git.commit("README", name).unwrap()).unwrap();
        (id, git)
    }

    /// Adds a person to a group of the forge, and signs them in.
    pub async fn member(&self, name: &str, group: &str, role: Role) -> Browser<'_> {
        self.forge.add_user(name);
        self.forge.set_member(group, name, Some(role));
        self.forge.sign_in_as(name);
        Browser::with_connection(&self.node, "forge").await.unwrap()
    }

    /// Commits a change, and has the forge send its webhook. Returns the commit.
    pub fn push(&self, (id, git): &(u64, PrivateGit), user: &str) -> String {
        let commit = git.commit("change", &rand::random::<u64>().to_string()).unwrap();
        assert_eq!(self.forge.push(*id, "main", &commit, user).unwrap(), [202]);
        commit
    }
}

/// Sends a request such as `GET /v1/me` with a token. An empty token is not sent.
pub async fn call(node: &Alone, token: &str, request: &str, body: Value) -> (u16, Value) {
    let (method, path) = request.split_once(' ').unwrap();
    let mut request = node.http.request(Method::from_bytes(method.as_bytes()).unwrap(), node.url(path));
    if !token.is_empty() {
        request = request.bearer_auth(token);
    }
    let response = if body.is_null() { request } else { request.json(&body) }.send().await.unwrap();
    (response.status().as_u16(), response.json().await.unwrap_or_default())
}

/// Waits until every person's roles are older than a second, so that their next request renews them.
pub async fn let_roles_age(node: &Alone) {
    let state = node.store().state();
    let due = state.people.iter().map(|(_, person)| person.renewed_at.0 + 1000).max().unwrap();
    while let left @ 1.. = due.saturating_sub(clock::now().0) {
        tokio::time::sleep(std::time::Duration::from_millis(left)).await;
    }
}

/// Waits for the end of the run with this number. Returns it, with the log of its first job.
pub async fn ended(node: &Alone, number: u64) -> (Value, String) {
    let find = async || {
        let (_, runs) = node.get("/v1/runs").await;
        let run = runs["items"].as_array()?.iter().find(|run| run["number"] == number)?;
        run["id"].as_str().map(str::to_owned)
    };
    let run = node.finished(&node.wait("the run exists").until(find).await).await;
    let log = node.authorized(Method::GET, &format!("/v1/attempts/{}.0/1/log", run["id"].as_str().unwrap()));
    (run, log.send().await.unwrap().text().await.unwrap())
}
