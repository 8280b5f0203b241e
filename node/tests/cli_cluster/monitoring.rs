//! Checks config/monitoring with promtool, and against the metrics of a real node.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use regex::Regex;
use serde_json::{Value, json};

use super::process::Process;
use super::shell::assert_has;

const ALERTS: &str = include_str!("../../../config/monitoring/alerts.yml");
const DASHBOARD: &str = include_str!("../../../config/monitoring/dashboard.json");

/// Runs a script in the root of the repository, and returns its output.
fn sh(script: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let done = Command::new("sh").args(["-c", &format!("{script} 2>&1")]).current_dir(root).output().unwrap();
    let text = String::from_utf8(done.stdout).unwrap();
    assert!(done.status.success(), "{script}: {text}");
    text
}

fn find_all<'a>(pattern: &str, text: &'a str) -> BTreeSet<&'a str> {
    let found: BTreeSet<_> =
        Regex::new(pattern).unwrap().find_iter(text).map(|found| found.as_str()).collect();
    assert!(!found.is_empty(), "nothing matches {pattern}");
    found
}

#[test]
fn alerts_are_valid_tested_and_documented() {
    sh("promtool check rules --lint-fatal config/monitoring/alerts.yml");
    sh("promtool test rules config/monitoring/alerts.test.yml");
    for text in [
        include_str!("../../../config/monitoring/alerts.test.yml"),
        include_str!("../../../docs/operations/monitoring.md"),
    ] {
        assert_eq!(find_all(r"Troupe\w+", text), find_all(r"Troupe\w+", ALERTS));
    }
}

#[test]
fn dashboard_queries_are_valid() {
    let dashboard: Value = serde_json::from_str(&DASHBOARD.replace("$__rate_interval", "1m")).unwrap();
    let targets =
        dashboard["panels"].as_array().unwrap().iter().filter_map(|panel| panel["targets"].as_array());
    let rule = |(index, target): (usize, &Value)| json!({ "record": format!("query:{index}"), "expr": target["expr"] });
    let rules: Vec<_> = targets.flatten().enumerate().map(rule).collect();
    let file = tempfile::NamedTempFile::new().unwrap();
    serde_json::to_writer(&file, &json!({ "groups": [{ "name": "dashboard", "rules": rules }] })).unwrap();
    let all = format!(" {} rules found", DASHBOARD.matches("\"expr\"").count());
    assert_has(&sh(&format!("promtool check rules '{}'", file.path().display())), &[&all]);
}

#[test]
fn dashboard_begins_with_health_and_lag() {
    let dashboard: Value = serde_json::from_str(DASHBOARD).unwrap();
    let first_row = dashboard["panels"].as_array().unwrap().iter().filter(|panel| panel["gridPos"]["y"] == 0);
    let queries = String::from_iter(first_row.map(|panel| panel["targets"].to_string()));

    assert_has(&queries, &["troupe_health_well", "troupe_health_problems", "troupe_raft_lag_entries"]);
}

#[tokio::test]
async fn node_starts_counters_at_zero_and_exports_all_that_is_queried() {
    let node = Process::start().await;
    let fresh = node.metrics_with(&[]).await;
    let sources = sh("grep -rh 'const .*_total\"' */src");
    for counter in find_all(r"troupe_\w+_total", &sources) {
        let samples = find_all(&format!(r"(?m)^{counter}\b.*"), &fresh);
        // The only peer calls its own address, to find out whether another process answers there.
        let is_own_call = |sample: &str| sample == r#"troupe_links_total{outcome="accepted"} 1"#;
        assert!(samples.iter().all(|sample| sample.ends_with(" 0") || is_own_call(sample)), "{samples:?}");
    }

    assert_eq!(node.troupe("", "ca.pem", &["submit", "true", "--follow"]).await.code, 0);
    let queries = format!("{}{DASHBOARD}", Regex::new("description:.*").unwrap().replace_all(ALERTS, ""));
    let names = find_all(r"\b(troupe|process)_\w+", &queries);
    let exported = node.metrics_with(&Vec::from_iter(names.clone())).await;
    assert!(names.is_subset(&find_all(r"(?m)^\w+", &exported)), "a name is only part of a metric's name");
    for selector in find_all(r#"troupe_\w+\{\w+="\w+""#, ALERTS) {
        let (name, label) = selector.split_once('{').unwrap();
        assert!(exported.lines().any(|line| line.starts_with(name) && line.contains(label)), "{selector}");
    }
}
