//! The rights and stamps that mark work kept for later jobs.

use std::time::Duration;

use domain::ListMode::{self, Block, Warn};
use domain::NetworkRuleSource::{self, Prefix, PrivateAddresses, Repo};
use domain::{HostList, NetworkRule, NetworkRules, Timestamp};
use job_context::job_secrets::JobSecrets;
use shortcuts::stamp::period_start;
use shortcuts::{MissingRight, Rights, Stamp};

fn under(source: fn(String) -> NetworkRuleSource, mode: ListMode, host: &str) -> Rights {
    let list = HostList { mode, hosts: host.parse().into_iter().collect() };
    Rights::under(&NetworkRules(vec![NetworkRule { source: source(String::new()), list }]))
}

fn with_secret(value: &str, version: u8) -> Rights {
    let mut secrets = JobSecrets::default();
    secrets.repository.insert("KEY".to_owned(), Ok(value.to_owned()));
    secrets.versions.insert("KEY".to_owned(), [version; 32]);
    Rights::default().with_secrets(&secrets)
}

#[test]
fn period_lasts_one_lifetime_also_before_the_registration() {
    let start = |now| period_start(Timestamp(25), Timestamp(now), Duration::from_millis(10));
    assert_eq!([14, 15, 24, 25, 34, 35].map(start), [5, 15, 15, 25, 25, 35]);
}

#[test]
fn rights_count_the_lists_that_block_and_the_versions_of_secrets() {
    assert_eq!(under(Repo, Warn, "a"), Rights::default());
    assert_eq!(under(Repo, Block, "a"), under(Prefix, Block, "a"));
    assert_eq!(with_secret("a", 1), with_secret("b", 1));
}

#[test]
fn other_rights_give_another_stamp() {
    let all = [
        Rights::default(),
        under(Repo, Block, ""),
        under(Repo, Block, "a"),
        under(Repo, Block, "b"),
        under(PrivateAddresses, Block, ""),
        under(PrivateAddresses, Block, "a"),
        with_secret("a", 1),
        with_secret("a", 2),
        Rights::default().with_identity("refs/heads/main"),
        Rights::default().with_identity("refs/heads/side"),
    ];
    for (index, one) in all.iter().enumerate() {
        for other in &all[..index] {
            assert_ne!(Stamp::new(0, one), Stamp::new(0, other), "{one:?} {other:?}");
        }
    }
}

#[test]
fn job_needs_the_secrets_and_the_network_of_what_it_takes() {
    let plain = Rights::default();
    let fork = under(PrivateAddresses, Block, "");
    assert_eq!(with_secret("a", 1).check_covers(&plain), Ok(()));
    assert_eq!(plain.check_covers(&with_secret("a", 1)), Err(MissingRight::Secrets));
    assert_eq!(fork.check_covers(&plain), Err(MissingRight::Network));
    assert_eq!(plain.check_covers(&fork), Err(MissingRight::Network));
}
