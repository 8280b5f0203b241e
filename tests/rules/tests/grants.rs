//! What the leader lets a token do that is limited to some repositories.

use std::sync::Arc;

use cluster_state::Denial;
use domain::{Grant, NewJob, Right, RunId, Subject, TokenId};
use state_machine::{Command, CreateToken};

use crate::support::{Cluster, job, put_environment, run};

fn create(number: u8, repos: Option<&[&str]>) -> CreateToken {
    let grant =
        repos.map(|repos| Grant { repos: repos.iter().map(ToString::to_string).collect(), ad_hoc: false });
    CreateToken {
        id: TokenId(number.into()),
        name: "team".to_owned(),
        hash: [number; 32],
        right: Right::Admin,
        expires_at: None,
        grant: grant.map(Arc::new).into(),
    }
}

#[test]
fn limited_token_changes_only_its_own_repositories() {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(1, vec![NewJob::named("a")])]);
    cluster.done(create(21, Some(&["*"])));
    cluster.done(create(22, Some(&["other/*"])));
    let state = &cluster.state;
    let check = |number: u8, command: &Command| {
        state_machine::authorise(state, &state.requester(None, Some([number; 32])), command)
    };
    let sender = String::new();
    let key = String::new();
    for command in [
        state_machine::CancelRun { run: RunId(1), force: false }.into(),
        state_machine::Rerun { id: RunId(2), of: RunId(1), sender: sender.clone(), key }.into(),
        state_machine::ReviewJob::new(job(1, 0), true, sender).into(),
        put_environment("live", false, None),
    ] {
        assert_eq!(check(21, &command), Ok(Some(TokenId(21))), "{command:?}");
        assert_eq!(check(22, &command), Err(Denial::OutsideGrant), "{command:?}");
    }
    let repo = *state.repos.first().expect("a repository").0;
    for command in [
        create(23, None).into(),
        state_machine::RemoveRepo { id: repo }.into(),
        state_machine::CancelRun { run: RunId(9), force: false }.into(),
    ] {
        assert_eq!(check(21, &command), Err(Denial::OutsideGrant), "{command:?}");
    }
    assert_eq!(state.token_allows(TokenId(21), Right::Submit, Subject::AdHocJobs), Err(Denial::NoAdHocJobs));
}

#[test]
fn loaded_state_finds_its_tokens() {
    let mut cluster = Cluster::new();
    cluster.done(create(21, Some(&["a/*"])));
    let mut loaded =
        cluster_state::ClusterState { tokens: cluster.state.tokens.clone(), ..Default::default() };
    loaded.recount();
    assert_eq!(
        loaded.find_token(&[21; 32]).map(|(id, token)| (id, token.grant.is_some())),
        Some((TokenId(21), true))
    );
}

#[test]
fn limited_token_does_not_replace_the_last_admin_token() {
    let mut cluster = Cluster::new();
    cluster.done(create(21, None));
    cluster.done(create(22, Some(&["*"])));
    let others: Vec<_> = cluster
        .state
        .tokens
        .iter()
        .map(|(id, _)| *id)
        .filter(|id| ![TokenId(21), TokenId(22)].contains(id))
        .collect();
    for id in others {
        cluster.done(state_machine::RevokeToken { id });
    }
    assert!(cluster.refused(state_machine::RevokeToken { id: TokenId(21) }).contains("the last admin token"));
    cluster.done(state_machine::RevokeToken { id: TokenId(22) });
    assert!(cluster.state.find_token(&[22; 32]).is_none() && cluster.state.find_token(&[21; 32]).is_some());
}
