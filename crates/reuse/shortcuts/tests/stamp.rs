//! The stamps that mark work kept for later jobs.

use std::time::Duration;

use domain::{NetworkRules, Timestamp};
use job_context::job_secrets::JobSecrets;
use shortcuts::stamp::{Stamp, period_start};

#[test]
fn period_lasts_one_lifetime_also_before_the_registration() {
    let start = |now| period_start(Timestamp(25), Timestamp(now), Duration::from_millis(10));
    assert_eq!([14, 15, 24, 25, 34, 35].map(start), [5, 15, 15, 25, 25, 35]);
}

#[test]
fn stamp_changes_only_with_the_hosts_of_lists_that_block() {
    use domain::ListMode::{Block, Warn};
    use domain::NetworkRuleSource::{Prefix, PrivateAddresses, Repo};

    let plain = Stamp("plain".to_owned());
    let under = |source: fn(String) -> domain::NetworkRuleSource, mode, host: &str| {
        let list = domain::HostList { mode, hosts: Vec::from_iter(host.parse().ok()) };
        plain.clone().under(&NetworkRules(vec![domain::NetworkRule { source: source(String::new()), list }]))
    };
    assert_eq!(under(Repo, Warn, "a"), plain);
    assert_eq!(under(PrivateAddresses, Block, "a"), plain);
    assert_eq!(under(Repo, Block, "a"), under(Prefix, Block, "a"));
    assert_ne!(under(Repo, Block, "a"), under(Repo, Block, "b"));
    assert_ne!(under(Repo, Block, ""), plain);
}

#[test]
fn stamp_depends_on_the_version_of_a_secret_but_not_on_its_value() {
    let with = |value: &str, version: u8| {
        let mut secrets = JobSecrets::default();
        secrets.repository.insert("KEY".to_owned(), Ok(value.to_owned()));
        secrets.versions.insert("KEY".to_owned(), [version; 32]);
        Stamp::new(0, &secrets, "")
    };
    let without = |identity| Stamp::new(0, &JobSecrets::default(), identity);
    assert_eq!(with("a", 1), with("b", 1));
    assert_ne!(with("a", 1), with("a", 2));
    assert_ne!(with("a", 1), without(""));
    assert_ne!(without("refs/heads/main"), without("refs/heads/side"));
}
