//! How the options of a repository are stored, and what a new source does to them.

use cluster_state::docker_access;
use cluster_state::options::{self, Literal, RepoOption};
use domain::{Event, Release, Repo, RootlessDocker};
use serde_json::json;
use state_machine::SetRepoOptions;

use crate::support::{Cluster, REPO, push_to_main};

/// An option as a later release would add it.
static LIMIT: RepoOption<u32> =
    RepoOption::new("limit", Release { major: 9, minor: 0 }, "Limit", "Limit something.")
        .at_most(100)
        .default(Literal::Number(5));

fn new_repo() -> Repo {
    Cluster::new().state.repos.get(&REPO).expect("it is registered").clone()
}

#[test]
fn rows_have_distinct_names_and_defaults_of_their_shapes() {
    let mut repo = new_repo();
    *repo.shares_actions = true;

    for row in options::all() {
        let namesakes = options::all().filter(|other| other.key() == row.key() || other.flag() == row.flag());
        assert_eq!(namesakes.count(), 1, "{}", row.key());
        let default = row.default_value();
        let fits = matches!(default, Literal::NoList) || row.field.shape.accepts(&default.value(&repo));
        assert!(fits, "{}: {default:?}", row.key());
    }
}

/// Old logs replay with the defaults of the table (`cluster_state::replay::default_in`).
#[test]
fn released_options_have_the_defaults_of_the_sixth_release() {
    let released = json!({
        "reuse_setup": true, "retry_flaky": false, "cancel_replaced": false, "labels": [],
        "builds_merge": true, "combined_status": true, "job_statuses": true, "shares_status_names": true,
        "quote_failures": "auto", "failure_comment": false, "public_badges": false, "approve_forks": true,
        "held_senders": ["Copilot", "copilot-swe-agent[bot]", "anthropic-code-agent[bot]", "openai-code-agent[bot]"],
        "approve_public_targets": true, "protected_refs": [], "separate_volumes": true,
        "rootless_docker": "trusted", "docker": false, "shells": true, "trials": true, "submodules": [],
        "shares_actions": false, "shares_actions_with": ["acme/*"],
    });
    let mut repo = new_repo();
    repo.name = "acme/web".parse().expect("a name");
    *repo.shares_actions = true;

    for (key, default) in released.as_object().expect("an object") {
        let today = options::find(key).expect("a released row stays").default_value().value(&repo);
        assert_eq!(&today, default, "{key} needs a migration: see docs/internals/stored-data.md");
    }
}

#[test]
fn new_option_has_its_default_until_somebody_chooses_another_value() {
    let mut repo = new_repo();
    LIMIT.row.set(&mut repo, &json!(5));
    assert!(repo.options.is_empty(), "a default is not stored");
    assert_eq!(LIMIT.get(&repo), 5);

    LIMIT.row.set(&mut repo, &json!(7));
    assert_eq!(LIMIT.get(&repo), 7);
    assert_eq!(LIMIT.row.reference(), "Limit something. At most 100. Default: 5.");
}

#[test]
fn command_stores_a_new_option_and_resets_it() {
    let mut cluster = Cluster::new();
    for (entry, expected) in [(Some("7"), 7), (None, 5)] {
        cluster.done(SetRepoOptions::new(REPO, [("limit".to_owned(), entry.map(str::to_owned))].into()));
        assert_eq!(cluster.state.repos.get(&REPO).map(|repo| LIMIT.get(repo)), Some(expected));
    }
}

#[test]
fn forks_get_an_engine_only_if_an_administrator_allows_it_and_never_one_with_root() {
    let mut repo = new_repo();
    let fork = Event { from_fork: true, ..push_to_main() };
    for (has_root, chosen, expected) in [
        (false, None, "Rootless LowTrust"),
        (false, Some(RootlessDocker::Off), "TurnedOff LowTrust"),
        (false, Some(RootlessDocker::All), "Rootless Rootless"),
        (true, None, "Rootful LowTrust"),
        (true, Some(RootlessDocker::All), "Rootful Rootless"),
    ] {
        *repo.docker = has_root;
        *repo.chosen_rootless_docker = chosen;
        for (event, word) in [push_to_main(), fork.clone()].iter().zip(expected.split(' ')) {
            let access = format!("{:?}", docker_access(&repo, event));
            assert!(access.contains(word), "{has_root} {chosen:?}: {access}");
        }
    }
}

#[test]
fn another_source_keeps_restrictions_and_loses_what_was_granted() {
    let mut before = new_repo();
    let chosen = [
        ("docker", json!(true), false),
        ("approve_forks", json!(false), false),
        ("protected_refs", json!(["release/*"]), false),
        ("shells", json!(false), true),
        ("reuse_setup", json!(false), true),
        ("rootless_docker", json!("off"), true),
        ("labels", json!(["big"]), true),
    ];
    let row = |key| options::find(key).expect("the table has it");
    for (key, value, _) in &chosen {
        row(key).set(&mut before, value);
    }

    for has_same_source in [false, true] {
        let mut repo = new_repo();
        options::inherit(&mut repo, &before, has_same_source);
        for (key, value, passes_on) in &chosen {
            assert_eq!(row(key).value(&repo) == *value, has_same_source || *passes_on, "{key}");
        }
    }
}
