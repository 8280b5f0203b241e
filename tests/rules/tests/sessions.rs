//! Sessions of browsers, and one-time links.

use domain::limits::{MAX_SESSIONS_PER_TOKEN, SESSION_MILLIS};
use domain::{Digest, Reply, Timestamp};
use state_machine::{CloseSession, OpenSession};

use crate::support::{Cluster, START, create_token};

const ANN: u128 = 71;
const BOB: u128 = 72;
const LATER: u64 = START + 1000;

fn key(number: usize) -> Digest {
    let mut key = [0; 32];
    key[..8].copy_from_slice(&(number as u64).to_be_bytes());
    key
}

fn cluster() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.done(create_token(ANN, "ann"));
    cluster.done(create_token(BOB, "bob"));
    cluster
}

fn opens(
    cluster: &mut Cluster,
    by: u128,
    number: usize,
    link_until: Option<u64>,
    from: Option<usize>,
) -> bool {
    let link_until = link_until.map(Timestamp);
    let from = from.map(key);
    cluster.apply_by(by, OpenSession { key: key(number), pad: vec![1], link_until, from }.into())
        == Reply::Done
}

#[test]
fn link_works_once_in_time_and_only_for_its_token() {
    let cluster = &mut cluster();
    assert!(opens(cluster, ANN, 1, Some(LATER), None) && opens(cluster, ANN, 2, Some(LATER), None));
    assert!(!opens(cluster, BOB, 3, None, Some(1)));
    assert!(opens(cluster, ANN, 3, None, Some(1)));
    assert!(opens(cluster, ANN, 3, None, Some(1)), "the same command again");
    assert!(!opens(cluster, ANN, 4, None, Some(1)));
    assert!(!opens(cluster.at(LATER), ANN, 4, None, Some(2)));
}

#[test]
fn descendants_of_a_session_expire_and_end_with_it() {
    let cluster = &mut cluster();
    assert!(opens(cluster, ANN, 1, None, None) && opens(cluster, ANN, 9, None, None));
    assert!(
        opens(cluster.at(LATER), ANN, 2, Some(u64::MAX), Some(1)) && opens(cluster, ANN, 3, None, Some(2))
    );
    let [first, moved] =
        [1, 3].map(|number| cluster.state.sessions.get(&key(number)).map(|one| one.expires_at));
    assert_eq!(first, moved);
    for (by, left) in [(BOB, 3), (ANN, 1)] {
        assert_eq!(cluster.apply_by(by, CloseSession { key: key(3) }.into()), Reply::Done);
        assert_eq!(cluster.state.sessions.len(), left);
    }
    cluster.idle_until(2 * SESSION_MILLIS);
    assert!(opens(cluster, ANN, 4, None, None));
    assert!(!cluster.state.sessions.contains(&key(9)));
}

#[test]
fn many_links_displace_no_session() {
    let cluster = &mut cluster();
    assert!(opens(cluster, ANN, 0, None, None));
    assert!((1..2 * MAX_SESSIONS_PER_TOKEN).all(|number| opens(cluster, ANN, number, Some(u64::MAX), None)));
    assert_eq!(cluster.state.sessions.len(), MAX_SESSIONS_PER_TOKEN);
    assert!(cluster.state.sessions.contains(&key(0)));
}
