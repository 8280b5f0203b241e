//! The checks of a row. They see the cluster only as its clients and Prometheus do.

use std::convert::Infallible;
use std::time::Duration;

use fixtures::wait::{LIMIT, LONG_LIMIT, Wait, saw};
use futures::future::try_join_all;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::stage::{PEERS, SOUND, Stage};
use super::truth::{Hang, Row};
use super::work::Work;
use super::{Checked, PAUSE, look};
use crate::client::{Client, change};
use crate::history::Answer;
use crate::prometheus::Prometheus;

/// How many answers of health must be true in a row. They take longer than a node needs to count as stalled.
const STEADY_LOOKS: usize = 44;
/// How many changes must succeed in a row to show that a leader lasts.
const STEADY_CHANGES: usize = 20;
/// Health warns of a failing bucket or git server only after five minutes.
const ALERT_LIMIT: Duration = Duration::from_secs(480);

pub(super) struct Checks {
    row: Row,
    hit: usize,
    names: Vec<String>,
    clients: Vec<Client>,
    work: Work,
    prometheus: Option<Prometheus>,
}

/// Returns the summary and the findings of an answer of health, in one line.
fn describe(health: &Value) -> String {
    let findings = health["findings"].as_array().into_iter().flatten().filter(|it| it["check"] != "backup");
    let findings = findings.map(|it| format!("; {} {}: {}", it["severity"], it["check"], it["problem"]));
    (health["summary"].to_string() + &String::from_iter(findings)).replace('"', "")
}

impl Checks {
    pub(super) fn new(row: Row, stage: &Stage, work: Work, prometheus: Option<Prometheus>) -> Self {
        let names = stage.cluster.nodes.iter().map(|node| node.name.clone()).collect();
        let clients = stage.cluster.nodes.iter().map(Client::of).collect();
        Self { row, hit: stage.hit, names, clients, work, prometheus }
    }

    async fn health(&self, peer: usize) -> Option<Value> {
        self.clients[peer].health().await.inspect(|health| saw(describe(health)))
    }

    fn work_limit(&self) -> Duration {
        if matches!(self.row.hang, Hang::SlowSyncs(_)) { LONG_LIMIT } else { LIMIT }
    }

    async fn jobs_succeed(&self, jobs: impl IntoIterator<Item = Value>) -> Checked {
        let succeeds = async |(turn, job)| {
            self.work.succeeds(&self.work.submit(turn, job).await?, self.work_limit()).await
        };
        try_join_all(jobs.into_iter().enumerate().map(succeeds)).await.map(drop)
    }

    pub(super) async fn every_node_works(&self) -> Checked {
        let without_slots = if self.row.hang == Hang::CutOff { PEERS } else { 0 };
        self.jobs_succeed(self.names[without_slots..].iter().map(|name| json!({ "labels": [name] }))).await
    }

    pub(super) async fn is_well(&self) -> Checked {
        for peer in 0..PEERS {
            look(Wait::new(format!("{} finds the cluster well", self.names[peer])), async || {
                self.health(peer).await.filter(|it| it["well"] == true && it["tolerated_failures"] == 1)
            })
            .await?;
        }
        Ok(())
    }

    /// Returns the finding, or None if the cluster must bear the fault.
    pub(super) async fn cause_is_named(&self) -> Checked<Option<String>> {
        if self.row.causes().is_empty() {
            return Ok(None);
        }
        let cause = async || self.row.cause_in(&self.health(SOUND[1]).await?, &self.names[self.hit]);
        look(Wait::new("health names the cause"), cause).await.map(Some)
    }

    /// Gives work to the sound peers, and waits for its success. Two of the jobs prefer the node that is hit.
    pub(super) async fn work_ends(&self, is_first: bool) -> Checked {
        let pushed = async {
            match self.row.hang {
                // This push can be built only after the fault.
                Hang::SilentGitServer if is_first => self.work.push().await.map(drop),
                Hang::SilentGitServer => Ok(()),
                _ => self.work.succeeds(&self.work.push().await?, self.work_limit()).await.map(drop),
            }
        };
        let prefers = json!({ "prefer": [format!("name == {}", self.names[self.hit])] });
        let submitted = async {
            // A node that runs a job also has lines for its log.
            if self.row.causes().is_empty() || self.row.hang == Hang::FullPipe {
                self.every_node_works().await
            } else {
                self.jobs_succeed([prefers.clone(), prefers, json!({}), json!({})]).await
            }
        };
        let all = async { tokio::try_join!(pushed, submitted).map(drop) };
        tokio::select! {
            ended = all => ended,
            Err(why) = self.all_stay_ready(), if self.row.causes().is_empty() => Err(why),
        }
    }

    async fn all_stay_ready(&self) -> Checked<Infallible> {
        loop {
            for (name, client) in self.names.iter().zip(&self.clients).take(PEERS) {
                match client.get("/readyz").await {
                    Some((StatusCode::OK, _)) => {}
                    other => return Err(format!("{name} is shut out: /readyz answers {other:?}")),
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    pub(super) async fn count_is_true(&self) -> Checked {
        let truth = self.row.tolerated_failures();
        for peer in SOUND {
            look(Wait::new(format!("{} says that {truth} voters may fail", self.names[peer])), async || {
                let health = self.health(peer).await?;
                // A peer without a leader says 0, whatever it knows of the node that is hit.
                let has_leader = health["findings"].as_array()?.iter().all(|it| it["check"] != "quorum");
                (has_leader && health["tolerated_failures"] == truth).then_some(())
            })
            .await?;
        }
        Ok(())
    }

    /// Checks that health never again promises too much, and raises no false alarm about a distant node.
    pub(super) async fn health_stays_true(&self) -> Checked {
        let must_be_well = matches!(self.row.hang, Hang::RoundTrip(_)) && self.row.causes().is_empty();
        for peer in SOUND.into_iter().cycle().take(STEADY_LOOKS) {
            let health = look(Wait::new("health answers"), async || self.health(peer).await).await?;
            let promises_too_much =
                health["tolerated_failures"].as_u64() > Some(self.row.tolerated_failures());
            if promises_too_much || (must_be_well && health["well"] != true) {
                return Err(format!("{} says: {}", self.names[peer], describe(&health)));
            }
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }

    async fn becomes_ready(&self, node: usize, is_wanted: bool) -> Checked {
        let what = format!("{} is {}ready", self.names[node], if is_wanted { "" } else { "not " });
        look(Wait::new(what), async || {
            let is_ready = self.clients[node].readiness().await == Some(StatusCode::OK);
            (is_ready == is_wanted).then_some(())
        })
        .await
    }

    pub(super) async fn readiness_is_true(&self) -> Checked {
        if self.row.makes_unready() {
            self.becomes_ready(self.hit, false).await?;
        }
        try_join_all(SOUND.map(|peer| self.becomes_ready(peer, true))).await.map(drop)
    }

    /// Returns the alerts that fire for the checks that may name the cause.
    async fn alerts(&self, prometheus: &Prometheus) -> Option<Vec<String>> {
        let firing = prometheus.firing().await?;
        let is_for_cause =
            |alert: &&Value| self.row.causes().iter().any(|(check, _)| alert["check"] == *check);
        let name = |alert: &Value| format!("{} ({})", alert["alertname"], alert["check"]).replace('"', "");
        Some(firing.iter().filter(is_for_cause).map(name).collect())
    }

    pub(super) async fn no_alert_fires(&self) -> Checked {
        let Some(prometheus) = &self.prometheus else { return Ok(()) };
        prometheus.values("troupe_health_well == 1", PEERS).await;
        let quiet = async || self.alerts(prometheus).await?.is_empty().then_some(());
        look(Wait::new("no alert fires"), quiet).await
    }

    /// Returns the alert, or None if none is due.
    pub(super) async fn alert_fires(&self) -> Checked<Option<String>> {
        let Some(prometheus) = self.prometheus.as_ref().filter(|_| !self.row.causes().is_empty()) else {
            return Ok(None);
        };
        let is_late = matches!(self.row.hang, Hang::SilentBucket | Hang::SilentGitServer | Hang::FullPipe);
        let wait = Wait::new("an alert fires for the cause").limit(if is_late { ALERT_LIMIT } else { LIMIT });
        look(wait, async || self.alerts(prometheus).await?.pop()).await.map(Some)
    }

    pub(super) async fn changes_go_on(&self, peer: usize) -> Checked {
        let mut in_a_row = 0;
        look(Wait::new(format!("{STEADY_CHANGES} changes in a row succeed")), async || {
            let request = self.clients[peer].request(Method::PUT, "/v1/repos/demo/variables/COUNT");
            let answer = change(request.json(&json!({ "value": in_a_row.to_string() }))).await;
            saw(format_args!("after {in_a_row}: {answer:?}"));
            in_a_row = if matches!(answer, Answer::Done(_)) { in_a_row + 1 } else { 0 };
            (in_a_row == STEADY_CHANGES).then_some(())
        })
        .await
    }

    pub(super) async fn all_ran_once(&self) -> Checked {
        self.work.all_ran_once(self.work_limit()).await
    }

    /// Checks that every node works again, and that nothing which the fault has held back starts a job once more.
    pub(super) async fn recovers(&self) -> Checked {
        self.every_node_works().await?;
        if self.row.hang == Hang::SilentBucket {
            // A peer's warning ends with its next upload, and it avoids the bucket for a while after a failure.
            look(Wait::new("each peer has uploaded again"), async || {
                self.every_node_works().await.ok()?;
                self.health(0).await.filter(|health| health["well"] == true)
            })
            .await?;
        }

        try_join_all((0..PEERS).map(|peer| self.becomes_ready(peer, true))).await?;
        self.is_well().await?;
        self.all_ran_once().await
    }
}
