//! A real Prometheus that scrapes a cluster, with the alert rules that Troupe ships.

use std::fs;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use fixtures::wait::{Wait, saw};
use serde_json::Value;

use crate::cluster::{Cluster, text};
use crate::node::Node;
use crate::until;

const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../config/monitoring/alerts.yml");
/// Longer than the delay of any alert that tests wait for.
const LONGEST_DELAY: Duration = Duration::from_secs(400);
const QUERY_PAUSE: Duration = Duration::from_millis(200);

/// A Prometheus process that is killed when this is dropped.
pub struct Prometheus {
    process: Child,
    url: String,
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Prometheus {
    #[must_use]
    pub fn start(cluster: &Cluster) -> Self {
        Self::with_rules(cluster, RULES)
    }

    /// Like [`Self::start`], but an alert that has a delay fires after five seconds.
    #[must_use]
    pub fn impatient(cluster: &Cluster) -> Self {
        let shorten = |line: &str| match line.split_once("for: ") {
            Some((indent, _)) if indent.trim().is_empty() => format!("{indent}for: 5s\n"),
            _ => format!("{line}\n"),
        };
        let rules = cluster.dir.path().join("alerts.yml");
        fs::write(&rules, String::from_iter(fs::read_to_string(RULES).unwrap().lines().map(shorten)))
            .unwrap();
        Self::with_rules(cluster, text(&rules))
    }

    fn with_rules(cluster: &Cluster, rules: &str) -> Self {
        let targets: Vec<_> = cluster.nodes.iter().map(Node::metrics).collect();
        let config = cluster.dir.path().join("prometheus.yml");
        let text = format!(
            "global: {{ scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s }}\n\
             rule_files: ['{rules}']\n\
             scrape_configs: [{{ job_name: troupe, static_configs: [{{ targets: {targets:?} }}] }}]\n"
        );
        fs::write(&config, text).unwrap();
        // Debian's package starts a Prometheus of its own, which takes port 9090 of every address.
        let address = format!("{}:19090", cluster.network.other());
        let log = fs::File::create(cluster.dir.path().join("prometheus.log")).unwrap();
        let process = Command::new("prometheus")
            .arg(format!("--config.file={}", config.display()))
            .arg(format!("--storage.tsdb.path={}", cluster.dir.path().join("prometheus").display()))
            .arg(format!("--web.listen-address={address}"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .expect("prometheus is installed (scripts/test.sh does it)");
        Self { process, url: format!("http://{address}/api/v1/query") }
    }

    async fn samples(&self, query: &str) -> Option<Vec<Value>> {
        let answer = reqwest::Client::new().get(&self.url).query(&[("query", query)]).send().await.ok()?;
        let answer: Value = answer.json().await.ok()?;
        saw(&answer);
        answer["data"]["result"].as_array().cloned()
    }

    /// Returns the labels of each alert that fires.
    pub async fn firing(&self) -> Option<Vec<Value>> {
        let samples = self.samples("ALERTS{alertstate='firing'}").await?;
        Some(samples.iter().map(|sample| sample["metric"].clone()).collect())
    }

    async fn query(&self, query: &str) -> Option<Vec<f64>> {
        let value = |sample: &Value| sample["value"][1].as_str()?.parse().ok();
        Some(self.samples(query).await?.iter().filter_map(value).collect())
    }

    /// Waits until a query has this many values, and returns them in any order.
    pub async fn values(&self, query: &str, count: usize) -> Vec<f64> {
        until(format!("prometheus has {count} values of {query}"), async || {
            let values = self.query(query).await?;
            (values.len() == count).then_some(values)
        })
        .await
    }

    /// Waits until a query has exactly this value.
    pub async fn shows(&self, query: &str, expected: f64) {
        until(format!("{query} is {expected}"), async || {
            let value = *self.values(query, 1).await.first()?;
            ((value - expected).abs() < 1e-9).then_some(())
        })
        .await;
    }

    /// Waits until the condition of an alert holds. With `TROUPE_ALERTS=firing`, also until its delay is over.
    pub async fn raises(&self, alert: &str) {
        let state = std::env::var("TROUPE_ALERTS").unwrap_or_else(|_| "pending|firing".to_owned());
        let query = format!("count(ALERTS{{alertname='{alert}', alertstate=~'{state}'}})");
        let raised = async || self.query(&query).await.filter(|values| !values.is_empty());
        Wait::new(format!("{alert} is {state}")).limit(LONGEST_DELAY).every(QUERY_PAUSE).until(raised).await;
    }

    /// Waits until the condition of an alert does not hold.
    pub async fn clears(&self, alert: &str) {
        self.values(&format!("ALERTS{{alertname='{alert}'}}"), 0).await;
    }
}
