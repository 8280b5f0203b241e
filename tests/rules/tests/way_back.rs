//! Tokens for root on a peer, and the reports of backups.

use domain::limits::MAX_TOKENS;
use domain::{BackupFailure, BackupFolder, NodeId, TokenId};
use state_machine::{Command, CreateLocalToken, RemoveMember, ReportBackups};

use crate::support::workers::{PEER, WORKER, with_peer_and_worker};
use crate::support::{create_token, node_facts};

fn local_token(node: NodeId) -> CreateLocalToken {
    let Command::CreateToken(token) = create_token(99, "root") else { unreachable!() };
    CreateLocalToken { node, token }
}

#[test]
fn only_a_peer_creates_a_local_token_and_only_in_its_own_name() {
    let mut cluster = with_peer_and_worker();
    for (sender, is_allowed) in [(Some(PEER), true), (Some(WORKER), false), (None, false)] {
        let requester = cluster.state.requester(sender, None);
        assert_eq!(
            state_machine::authorise(&cluster.state, &requester, &local_token(PEER).into()).is_ok(),
            is_allowed
        );
    }
    assert!(cluster.refused(local_token(WORKER)).contains("a worker"));
}

#[test]
fn local_token_has_a_record_and_is_created_beyond_the_limit() {
    let mut cluster = with_peer_and_worker();
    cluster.done(create_token(97, "filler"));
    let filler = cluster.state.tokens.get(&TokenId(97)).unwrap().clone();
    for id in 0..MAX_TOKENS {
        cluster.state.tokens.insert(TokenId(1000 + id as u128), filler.clone());
    }
    cluster.state.recount();
    assert!(cluster.refused(create_token(98, "one more")).contains("limit"));
    cluster.done(local_token(PEER));
    assert!(cluster.state.tokens.contains(&TokenId(99)));
    let (_, record) = cluster.state.audit.iter().last().unwrap();
    assert!(record.actor.name.starts_with("node:") && record.target.ends_with(" local"), "{record:?}");
}

#[test]
fn backups_of_a_removed_peer_are_forgotten_and_those_in_the_bucket_stay() {
    let mut cluster = with_peer_and_worker();
    let report = |node, is_bucket| {
        let failure = Some(BackupFailure::Storage("full".to_owned()));
        ReportBackups { node, is_bucket, folder: BackupFolder { failure, ..BackupFolder::default() }.into() }
    };
    cluster.done(report(PEER, false));
    cluster.done(report(PEER, true));
    cluster.refused(report(WORKER, false));
    cluster.done(RemoveMember { node: PEER, name: node_facts(PEER.0).name });
    assert_eq!(
        Vec::from_iter(cluster.state.backups.iter().map(|(place, _)| *place)),
        [report(PEER, true).place()]
    );
}
