//! Stores what the cluster knows about jobs besides their outcomes: statements, rebuilds, test results, shells and trials.

use base64::Engine as _;
use reqwest::Method;
use serde_json::{Value, json};

use super::{Fill, say, text};
use crate::until;

impl Fill {
    pub(super) async fn evidence(&self, round: u32) {
        say("creating statements, test results and trials");
        let node = &self.cluster.nodes[0];
        let nothing = json!({});
        let post = async |path: &str, body: &Value| self.change(Method::POST, path, body).await;
        let proved = self.dispatch("proved").await;
        self.ended(&proved, "succeeded").await;
        node.get(&format!("/v1/attempts/{proved}.0/1/provenance?name=dist")).await;
        post(&format!("/v1/jobs/{proved}.0/rebuild?with_secrets=true&any_node=true"), &nothing).await;
        until("the job is rebuilt", async || {
            let run = node.try_get(&format!("/v1/runs/{proved}")).await?;
            run["rebuilds"][0]["result"].as_str()?.starts_with("reproduced").then_some(())
        })
        .await;
        post("/v1/provenance/keys", &nothing).await;
        post("/v1/identity/keys", &json!({ "delay_seconds": 86_400 })).await;

        let tested = self.dispatch("tested").await;
        self.ended(&tested, "failed").await;
        let debugged =
            text(&post(&format!("/v1/runs/{tested}/rerun?debug=true&setup=fresh"), &nothing).await["id"]);
        let job = format!("{debugged}.0");
        until("the failed job is kept", async || {
            node.try_get(&format!("/v1/jobs/{job}")).await?["kept_until"].as_u64()
        })
        .await;
        drop(node.cli(&["shell", &job, "--", "true"]).expect_success());
        post(&format!("/v1/jobs/{job}/release"), &nothing).await;
        self.ended(&debugged, "failed").await;

        let change = self.project.unpushed(&format!("trial {round}\n"));
        let trial = json!({ "workflow": ".github/workflows/proved.yml", "git_ref": "refs/heads/main", "title": "a trial",
            "base": change.base, "commit": change.commit, "secrets": true,
            "pack": base64::engine::general_purpose::STANDARD.encode(change.pack) });
        let delivery = text(&post("/v1/repos/demo/trials", &trial).await["delivery"]);
        self.ended(&crate::push::run_of(node, &delivery).await, "succeeded").await;
        node.bytes("/v1/cluster/backup").await;
    }
}
