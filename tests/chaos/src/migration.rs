//! The migration that ends editions, as tests expect it. It runs when a cluster agrees on release 0.7.

use std::collections::BTreeMap;
use std::fs;

use serde_json::{Value, json};

use crate::client::Client;
use crate::cluster::Cluster;
use crate::golden::Seen;
use crate::node::Node;
use crate::until;

/// The last edition. A repository that has it is not behind.
const LAST: &str = "0.6";
/// How the audit log and the node's log name the cluster among its repositories.
pub const CLUSTER: &str = "the cluster";
const HELD_SENDERS: [&str; 4] =
    ["Copilot", "copilot-swe-agent[bot]", "anthropic-code-agent[bot]", "openai-code-agent[bot]"];

/// Adds the key `edition` to each node's configuration. A release before 0.7 founds the cluster with it.
pub fn configure(cluster: &Cluster, edition: &str) {
    for file in cluster.nodes.iter().map(Node::config_file) {
        let before = fs::read_to_string(&file).unwrap();
        let after = before.replacen("\ncluster = { ", &format!("\ncluster = {{ edition = '{edition}', "), 1);
        assert_ne!(before, after);
        fs::write(file, after).unwrap();
    }
}

/// Switches a repository. The node must run a release before 0.7.
pub fn switch(node: &Node, repo: &str, edition: &str) {
    drop(node.cli(&["edition", "upgrade", repo, "--to", edition]).expect_success());
}

/// Returns the edition of the cluster and of each repository that a release has shown, by name.
fn editions(seen: &Seen) -> BTreeMap<String, String> {
    // Releases before 0.4 show none, and 0.1 has the defaults of 0.2.
    let of_release = seen["GET /v1/cluster"].body["release"].as_str().unwrap_or_default().clamp("0.2", LAST);
    let edition = |shown: &Value| shown.as_str().unwrap_or(of_release).to_owned();

    let of_cluster = seen.get("GET /v1/edition").map_or(&Value::Null, |answer| &answer.body["cluster"]);
    let repos = seen["GET /v1/repos"].body["items"].as_array().unwrap().iter();
    let of_repos = repos.map(|repo| (repo["name"].as_str().unwrap().to_owned(), edition(&repo["edition"])));
    of_repos.chain([(CLUSTER.to_owned(), edition(of_cluster))]).collect()
}

/// Returns the names of what the migration must change, sorted.
#[must_use]
pub fn behind(seen: &Seen) -> Vec<String> {
    editions(seen).into_iter().filter(|(_, edition)| edition.as_str() < LAST).map(|(name, _)| name).collect()
}

/// Returns what a cluster must show after the migration, given what its release has shown.
#[must_use]
pub fn migrated(seen: &Seen) -> Seen {
    let editions = editions(seen);
    let change = |name: &str, repo: &mut Value| migrate_repo(name, &editions[name], repo);
    let change_view = |repo: &mut Value| change(repo["name"].clone().as_str().unwrap(), repo);

    let mut seen = seen.clone();
    seen.remove("GET /v1/edition");
    for (request, answer) in &mut seen {
        let body = &mut answer.body;
        if request == "GET /v1/repos" || request == "--json repo list" {
            body["items"].as_array_mut().unwrap().iter_mut().for_each(change_view);
        } else if request == "GET /v1/settings" {
            let settings = body["settings"].as_object_mut().unwrap();
            settings.remove("cluster");
            settings["repos"].as_object_mut().unwrap().iter_mut().for_each(|(name, repo)| change(name, repo));
        } else if request.starts_with("GET /v1/repos/") && body.get("clone_url").is_some() {
            change_view(body);
        } else if request.starts_with("GET /v1/verdicts/") && answer.code == 200 {
            // A verdict repeats its repository's option `combined_status`.
            change(body["repo"].clone().as_str().unwrap(), body);
        } else if request.starts_with("GET /v1/audit") {
            body["items"].as_array_mut().unwrap().iter_mut().for_each(drop_edition_fields);
        }
    }
    seen
}

/// An audit record no longer lists the edition of a repository that was added or removed.
fn drop_edition_fields(record: &mut Value) {
    let changes = record.get_mut("changes").and_then(Value::as_array_mut).into_iter().flatten();
    for change in changes.filter(|change| change["action"] != "changed") {
        change["fields"].as_array_mut().unwrap().retain(|field| field["name"] != "edition");
    }
}

/// Changes a repository as the API or a settings file shows it. Options that its release did not show stay absent.
fn migrate_repo(name: &str, edition: &str, repo: &mut Value) {
    let repo = repo.as_object_mut().unwrap();
    repo.remove("edition");
    repo.remove("kept_release");

    // Each line has the edition that brought the default, the option, its earlier default, and its value now.
    let mut changes = vec![
        ("0.3", "builds_merge", json!(false), json!(true)),
        ("0.3", "separate_volumes", json!(false), json!(true)),
        ("0.3", "submodules", json!(null), json!([])),
        ("0.4", "job_statuses", json!(false), json!(true)),
        ("0.5", "combined_status", json!(false), json!(true)),
        ("0.6", "held_senders", json!([]), json!(HELD_SENDERS)),
        ("0.6", "approve_public_targets", json!(false), json!(true)),
    ];
    if repo.get("connection").is_some_and(Value::is_string) {
        changes.push(("0.4", "protected_refs", json!([]), json!([default_ref(name)])));
    }

    for (since, option, before, now) in changes {
        if let Some(value) = repo.get_mut(option).filter(|value| edition < since && **value == before) {
            *value = now;
        }
    }
}

/// Returns the default branch of a stored repository that is linked to a forge. The clusters have read the workflows of
/// only one, and the others get a ref that cannot exist.
fn default_ref(name: &str) -> &'static str {
    if name == "of-0.3/linked-2" { "refs/heads/trunk" } else { "refs/heads/.none" }
}

/// Returns what the audit log says was migrated, in the form of [`behind`]. Panics if it has several such records.
pub async fn recorded(node: &Node) -> Vec<String> {
    let client = Client::of(node);
    let what = format!("{} lists the audit log", node.name);
    let records = until(what, async || client.all("/v1/audit", "&action=defaults.migrate").await).await;
    assert!(records.len() <= 1, "migrated more than once: {records:#?}");

    // Each sentence begins with the names of those that have changed alike.
    let sentences = records.iter().flat_map(|record| record["target"].as_str().unwrap().split(". "));
    let lists = sentences.filter_map(|sentence| Some(sentence.split_once(" had the defaults of ")?.0));
    let mut names = Vec::from_iter(lists.flat_map(|list| list.split(", ")).map(str::to_owned));
    names.sort();
    names
}

/// Returns how many lines of the node's log report a migration.
#[must_use]
pub fn logged(node: &Node) -> usize {
    node.log().matches("defaults have changed").count()
}
