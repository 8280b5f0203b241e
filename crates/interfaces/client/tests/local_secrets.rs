//! Collecting the secrets of a local run.

use client::workflow_run::secrets::{collect, parse_option};

#[test]
fn the_last_value_of_a_name_counts_and_an_empty_one_takes_it_away() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("env");
    std::fs::write(&file, "A=1\nB=2\na=3\n").unwrap();
    let found = collect(&[parse_option("b=").unwrap(), parse_option("C=4").unwrap()], Some(&file)).unwrap();
    assert_eq!(found, [("A", "3"), ("C", "4")].map(|(name, value)| (name.to_owned(), value.to_owned())));
}

#[test]
fn an_option_shows_no_value() {
    let secret = parse_option("TOKEN=hunter2=").unwrap();
    assert!(!format!("{secret:?}").contains("hunter2"));
    assert_eq!(collect(&[secret], None).unwrap(), [("TOKEN".to_owned(), "hunter2=".to_owned())]);
    assert_eq!(parse_option("=x").unwrap_err(), "expected NAME or NAME=VALUE");
}
