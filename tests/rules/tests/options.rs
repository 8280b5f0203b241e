//! How the options of a repository are stored, and what editions and new sources do to them.

use cluster_state::options::{self, Change, Literal, RepoOption};
use domain::{Edition, Release, Repo, Sealed};
use serde_json::json;
use state_machine::{PutRepo, RaiseRelease, SetRepoOptions, check_release};

use crate::support::{Cluster, NODE, REPO, node_facts};

/// An option as a later release would add it.
static LIMIT: RepoOption<u32> = RepoOption::new("limit", Release::SIXTH, "Limit", "Limit something.")
    .at_most(100)
    .default(Literal::Number(5))
    .changed_by(&[Change { edition: Edition::V0_5, default: Literal::Number(9), name: "", description: "" }]);

fn new_repo(edition: Edition) -> Repo {
    let name = "o/r".parse().expect("a good name");
    let mut repo = Repo::new(name, "https://example.com/o/r".to_owned(), Sealed([1].into()));
    *repo.recorded_edition = Some(edition);
    options::write_defaults(&mut repo, edition);
    repo
}

#[test]
fn rows_have_distinct_names_and_defaults_of_their_shapes() {
    let mut repo = new_repo(Edition::V0_5);
    *repo.shares_actions = true;

    for row in options::all() {
        let namesakes = options::all().filter(|other| other.key() == row.key() || other.flag() == row.flag());
        assert_eq!(namesakes.count(), 1, "{}", row.key());
        for default in Edition::ALL.map(|edition| row.default_in(edition)) {
            let fits = matches!(default, Literal::NoList) || row.field.shape.accepts(&default.value(&repo));
            assert!(fits, "{}: {default:?}", row.key());
        }
    }
}

/// Old logs register repositories with these values, so they may never change.
#[test]
fn released_editions_turn_on_the_same_options_for_good() {
    let keys = "reuse_setup retry_flaky cancel_replaced builds_merge combined_status job_statuses shares_status_names \
                public_badges approve_forks separate_volumes docker shells trials shares_actions";
    let expected = ["00000000100110", "00010010110110", "00010110110110", "10011110110110"];

    for (edition, expected) in Edition::ALL.into_iter().zip(expected) {
        let repo = new_repo(edition);
        let is_on = |key| options::find(key).is_some_and(|row| row.value(&repo) == true);
        let found = String::from_iter(keys.split(' ').map(|key| if is_on(key) { '1' } else { '0' }));
        assert_eq!(found, expected, "{edition}");
        assert_eq!(repo.trust.submodules.is_some(), edition > Edition::V0_2);
        assert!(repo.options.is_empty());
    }
}

#[test]
fn new_option_follows_the_edition_until_somebody_chooses_another_value() {
    let mut repo = new_repo(Edition::V0_4);
    LIMIT.row.set(&mut repo, &json!(5));
    assert!(repo.options.is_empty(), "a default is not stored");
    assert_eq!([&repo, &options::in_edition(&repo, Edition::V0_5)].map(|repo| LIMIT.get(repo)), [5, 9]);

    LIMIT.row.set(&mut repo, &json!(7));
    assert_eq!([&repo, &options::in_edition(&repo, Edition::V0_5)].map(|repo| LIMIT.get(repo)), [7, 7]);
    assert_eq!(
        LIMIT.row.reference(),
        "Limit something. At most 100. Default: 9 from edition 0.5 on, else 5."
    );
}

#[test]
fn new_option_waits_for_its_release_and_released_ones_do_not() {
    let mut cluster = Cluster::of_fourth_release();
    cluster.register(node_facts(NODE.0, "0.5.0"));
    cluster.done(RaiseRelease { to: Release::FIFTH });
    let set = |key: &str, entry: Option<&str>| {
        SetRepoOptions::new(REPO, [(key.to_owned(), entry.map(str::to_owned))].into())
    };
    let mut repo = new_repo(Edition::V0_4);
    LIMIT.row.set(&mut repo, &json!(7));

    assert_eq!(check_release(&cluster.state, &set("retry_flaky", Some("true")).into()), Ok(()));
    for command in [set("limit", Some("7")).into(), PutRepo::from_record(REPO, repo).into()] {
        assert_eq!(check_release(&cluster.state, &command), Err((Release::SIXTH, Release::FIFTH)));
    }

    cluster.register(node_facts(NODE.0, "0.6.0"));
    cluster.done(RaiseRelease { to: Release::SIXTH });
    for (entry, expected) in [(Some("7"), 7), (None, 5)] {
        cluster.done(set("limit", entry));
        assert_eq!(cluster.state.repos.get(&REPO).map(|repo| LIMIT.get(repo)), Some(expected));
    }
}

#[test]
fn another_source_keeps_restrictions_and_loses_what_was_granted() {
    let mut before = new_repo(Edition::V0_5);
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
        let mut repo = new_repo(Edition::V0_5);
        options::inherit(&mut repo, &before, has_same_source);
        for (key, value, passes_on) in &chosen {
            assert_eq!(row(key).value(&repo) == *value, has_same_source || *passes_on, "{key}");
        }
    }
}
