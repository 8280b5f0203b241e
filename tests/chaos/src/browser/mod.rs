//! A cluster as people see it in a real browser.

pub mod audit;
pub mod bench;
mod driver;
pub mod picture;
pub mod teams;

use std::fs;

use fixtures::GitServer;
use serde_json::json;

use crate::addresses::Network;
use crate::cluster::{Cluster, Plan};
use crate::push::{Webhook, run_of};
use crate::until;
pub use driver::Browser;

/// The host name of [`Network::other`].
const OTHER_HOST: &str = "other.test";

/// Three nodes and a browser. Each node has its own host name, so they share no cookie.
pub struct Site {
    pub browser: Browser,
    pub cluster: Cluster,
}

impl Site {
    pub async fn start() -> Self {
        Self::with_nodes(3).await
    }

    pub async fn with_nodes(count: usize) -> Self {
        let plan = Plan::fake(count).patient();
        let network = Network::unique();
        let mut cluster = Cluster::create_stopped(&plan, tempfile::tempdir().unwrap(), network).await;
        let mut hosts = vec![(OTHER_HOST.to_owned(), network.other())];
        for node in &cluster.nodes {
            let file = node.dir.join("config.toml");
            let host = format!("{}.test", node.name);
            let advertised = format!("http = {{ advertise = '{host}:7070',");
            fs::write(&file, fs::read_to_string(&file).unwrap().replace("http = {", &advertised)).unwrap();
            hosts.extend([host, format!("{}.localhost", node.name)].map(|host| (host, node.address)));
        }
        cluster.start_all();
        let browser = Browser::start(&hosts).await;
        browser.resize(audit::DESKTOP).await;
        let token = until("a node has written the first token", async || cluster.first_token()).await;
        cluster.set_token(&token);
        cluster.settled().await;
        cluster.agreed().await;
        Self { browser, cluster }
    }

    #[must_use]
    pub fn origin(&self, node: usize) -> String {
        format!("http://{}.test:7070", self.cluster.nodes[node].name)
    }

    /// Asks for a page, and signs in on the way.
    pub async fn sign_in(&self, node: usize, path: &str) {
        self.sign_in_at(&self.origin(node), path).await;
    }

    pub async fn sign_in_at(&self, origin: &str, path: &str) {
        self.browser.open(&format!("{origin}{path}")).await;
        self.browser.type_into("[name=token]", &format!("{}\n", self.cluster.nodes[0].token)).await;
        self.browser.wait(&format!("location.pathname == {}", json!(path))).await;
    }

    /// Opens a page of the node that the browser is at.
    pub async fn go(&self, path: &str) {
        let origin = self.browser.eval("location.origin").await;
        self.browser.open(&format!("{}{path}", origin.as_str().unwrap())).await;
    }

    /// Pushes the last commit with this message, and returns its run.
    pub async fn push(&self, git: &GitServer, message: &str) -> String {
        let node = &self.cluster.nodes[0];
        let commit = git.head().unwrap();
        run_of(node, &Webhook::titled(&commit, "main", message, &commit).accepted(node).await).await
    }
}

/// JavaScript that tells whether an element is on the screen, with nothing on top of it.
#[must_use]
pub fn on_screen(css: &str) -> String {
    format!(
        "[...document.querySelectorAll({})].some(e => {{
            const box = e.getBoundingClientRect();
            return e.contains(document.elementFromPoint(box.x + 9, box.y + 9));
        }})",
        json!(css)
    )
}
