//! Which key signs identity tokens, and which are published.

use domain::{IdentityKey, Sealed};
use state_machine::{CreateIdentityKey, RotateIdentityKey};

use crate::support::Cluster;

fn key(number: u8) -> IdentityKey {
    IdentityKey { modulus: [number].into(), exponent: [3].into(), private: Sealed::default() }
}

/// Returns the signing key and the published ones, so many minutes from now.
fn keys_in(cluster: &Cluster, minutes: u64) -> (u8, Vec<u8>) {
    let state = &cluster.state;
    let at = cluster.state.now.plus_millis(minutes * 60_000);
    let published = state.published_identity_keys(at).map(|one| one.key.modulus[0]).collect();
    (state.signing_identity_key(at).expect("one signs").modulus[0], published)
}

#[test]
fn key_is_published_before_it_signs_and_after() {
    let mut cluster = Cluster::new();
    cluster.done(CreateIdentityKey(key(1)));
    cluster.done(CreateIdentityKey(key(2)));
    // The last comes twice, as after a change of leader.
    for number in [3, 4, 4] {
        cluster.done(RotateIdentityKey { key: key(number), delay_seconds: 3600, revokes: false });
    }
    let expected = [(1, vec![1, 4]), (4, vec![1, 4]), (4, vec![4])];
    assert_eq!([59, 61, 76].map(|minutes| keys_in(&cluster, minutes)), expected);
    cluster.done(RotateIdentityKey { key: key(5), delay_seconds: 3600, revokes: true });
    assert_eq!(keys_in(&cluster, 0), (5, vec![5]));
}
