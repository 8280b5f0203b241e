//! Measures how fast a node searches logs for a text that none has.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use reqwest::Method;
use serde_json::{Value, json};
use testbed::node::Node;

use crate::measure::Figures;

const MEASURED_TIME: Duration = Duration::from_secs(20);

/// `search` selects the runs, and `name` describes them.
pub async fn measure_rate(node: &Node, name: &str, search: &str) -> Result<Figures> {
    let mut body = json!({ "text": "no log has this", "search": search });
    let mut logs = 0.0;
    let mut bytes = 0.0;
    let began = Instant::now();
    while began.elapsed() < MEASURED_TIME {
        let answer = node.request(Method::POST, "/v1/log-search").json(&body).send().await?;
        let mut part: Value = answer.error_for_status()?.json().await?;
        ensure!(part["unread"] == json!([]), "some logs were not read: {}", part["unread"]);
        logs += part["progress"]["logs"].as_f64().context("no count of logs")?;
        bytes += part["progress"]["bytes"].as_f64().context("no count of bytes")?;
        body["cursor"] = part["next"].take();
        // Expired logs would take time, and add nothing to the counts.
        if body["cursor"].is_null() || part["progress"]["removed_logs"] != 0 {
            break;
        }
    }
    let seconds = began.elapsed().as_secs_f64();
    Ok(vec![
        (format!("search in the logs of {name}, logs per second"), logs / seconds),
        (format!("search in the logs of {name}, MiB per second"), bytes / f64::from(1 << 20) / seconds),
    ])
}
