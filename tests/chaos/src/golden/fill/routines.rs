//! Stores rollbacks, schedules of ad hoc jobs, mapped labels, and copies of actions.

use fixtures::PrivateGit;
use reqwest::Method;
use serde_json::json;

use super::{ACTION, Fill, SECRET, say, text};

impl Fill {
    pub(super) async fn routines(&self, round: u32) {
        say("creating rollbacks, schedules and copies of actions");
        self.roll_back(round).await;
        self.schedule_jobs(round).await;
        self.use_an_action(round).await;
    }

    async fn roll_back(&self, round: u32) {
        let repo = format!("tuned-{round}");
        let good = self.dispatch_in(&repo, "shipped").await;
        self.ended(&good, "succeeded").await;
        self.ended(&self.dispatch_in(&repo, "shipped").await, "succeeded").await;

        let path = format!("/v1/jobs/{good}.0/rollback?reason=broken");
        let rollback = self.change(Method::POST, &path, &json!({})).await;
        self.ended(&text(&rollback["id"]), "succeeded").await;
    }

    async fn schedule_jobs(&self, round: u32) {
        let path = format!("/v1/schedules/yearly-{round}");
        let schedule = json!({ "cron": "0 0 1 7 *", "zone": "Europe/Paris", "job": { "script": "true" } });
        self.change(Method::PUT, &path, &schedule).await;
        let run = self.change(Method::POST, &format!("{path}/run"), &json!({})).await;
        self.ended(&text(&run["id"]), "succeeded").await;

        self.change(Method::PUT, "/v1/schedules/removed", &schedule).await;
        self.change(Method::DELETE, "/v1/schedules/removed", &json!({})).await;
    }

    /// The queue's policy maps the job's label.
    async fn use_an_action(&self, round: u32) {
        let steps = "[{ run: 'sh $GITHUB_ACTION_PATH/hello', shell: sh }]";
        let manifest = format!("name: round {round}\nruns: {{ using: composite, steps: {steps} }}");
        self.action.commit("action.yml", &manifest).unwrap();
        self.action.commit("hello", &format!("echo hello {round}")).unwrap();

        let job = format!("{{ runs-on: mapped, steps: [uses: {ACTION}@main] }}");
        let git =
            PrivateGit::start(&format!("on: workflow_dispatch\njobs: {{ greet: {job} }}"), "", "").unwrap();
        let repo = format!("greeter-{round}");
        let settings = json!({ "clone_url": git.url(), "webhook_secret": SECRET, "quote_failures": "never",
            "failure_comment": true });
        self.change(Method::PUT, &format!("/v1/repos/{repo}"), &settings).await;

        self.ended(&self.dispatch_in(&repo, "ci").await, "succeeded").await;
    }
}
