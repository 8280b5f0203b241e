//! A node in this process that runs jobs, and commands against it.

use fixtures::GitServer;
use fixtures::wait::{saw, until};
use serde_json::json;

use crate::cli_support::{Done, troupe};
use crate::support::{Alone, SECRET};

pub struct Shell {
    pub node: Alone,
    pub token: String,
}

impl Shell {
    pub async fn start() -> Self {
        let node = Alone::with(|config| {
            config.node.slots = 4;
            config.node.cpu_millis = 16_000;
            config.node.memory_mib = 32_000;
        })
        .await;
        let (_, made) = node.post("/v1/tokens", json!({ "name": "cli", "right": "admin" })).await;
        Self { token: made["token"].as_str().unwrap().to_owned(), node }
    }

    /// Registers the repository `demo` with this workflow.
    pub async fn add_demo(&self, workflow: &str) -> GitServer {
        let server = GitServer::start(workflow).unwrap();
        let args = ["repo", "add", "demo", &server.url(), "--public-badges", "true", "--secret", SECRET];
        assert_eq!(troupe(&[&self.node.url("")], &self.token, &args).await.code, 0);
        server
    }

    /// Reports the last commit as pushed, and returns the ids of its runs.
    pub async fn push(&self, server: &GitServer) -> Vec<String> {
        let head = server.head().unwrap();
        let repository = json!({ "full_name": "demo", "default_branch": "main" });
        let push = json!({ "ref": "refs/heads/main", "after": head, "repository": repository, "sender": { "login": "eve" } });
        self.node.runs_of(&self.node.event("push", &head, &push).await.1["delivery"]).await
    }

    /// Runs a command, given as words with spaces between them, that must exit with `code`.
    pub async fn run(&self, line: &str, code: i32) -> Done {
        let done = troupe(&[&self.node.url("")], &self.token, &line.split(' ').collect::<Vec<_>>()).await;
        assert_eq!(done.code, code, "{line}: {}{}", done.text(), done.stderr);
        done
    }
}

#[track_caller]
pub fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part:?} in:\n{text}");
    }
}

/// Reads a text again and again until it has all parts, and returns it.
pub async fn wait_for(read: impl AsyncFn() -> String, parts: &[&str]) -> String {
    until(format!("the text has {parts:?}"), async || {
        let text = read().await;
        saw(&text);
        parts.iter().all(|part| text.contains(part)).then_some(text)
    })
    .await
}
