//! Who may propose which command.

use cluster_state::{ClusterState, Denial};
use domain::{
    AttemptId, BootId, DeliveryId, Event, EventKind, Fence, JobId, NodeId, Outcome, Refusal, Reply, RepoId,
    Right, RunId, Subject, Timestamp, TokenId,
};
use state_machine::{
    AcceptDelivery, Apply, AttemptReport, CancelRun, Command, CreateToken, Entry, Join, Place, Progress,
    RemoveMember, RemoveRepo, SetDrain, authorise,
};

const ME: NodeId = NodeId(1);
const OTHER: NodeId = NodeId(2);
const GONE: NodeId = NodeId(3);
const ADMIN: [u8; 32] = [1; 32];
const SUBMIT: [u8; 32] = [2; 32];
const JOIN: [u8; 32] = [3; 32];

fn token(id: u128, hash: [u8; 32], right: Right, expires_at: Option<Timestamp>) -> Command {
    Command::from(CreateToken {
        id: TokenId(id),
        name: "t".to_owned(),
        hash,
        right,
        expires_at,
        grant: None.into(),
    })
}

fn state() -> ClusterState {
    let mut state =
        ClusterState { release: domain::Capability::ForwardedTokens.release(), ..ClusterState::default() };
    let gone = Command::from(RemoveMember { node: GONE, name: "gone".parse().expect("a good name") });
    let made =
        [token(1, ADMIN, Right::Admin, None), token(2, SUBMIT, Right::Submit, Some(Timestamp(9))), gone];
    for (index, command) in made.into_iter().enumerate() {
        state.apply(index as u64 + 1, &Entry::new(Timestamp(1), command));
    }
    state
}

fn report(node: NodeId) -> Command {
    let attempt = AttemptId { job: JobId { run: RunId(1), index: 0 }, number: 1 };
    let what = Progress::finished(Outcome::Succeeded, "");
    Command::Report(AttemptReport { attempt, fence: Fence(1), node, what })
}

fn accept(kind: EventKind) -> Command {
    let id = DeliveryId(1);
    let repo = RepoId(1);
    let event = Event::new(kind);
    let (key, only_path) = Default::default();
    Command::from(AcceptDelivery { id, repo, key, digest: [0; 32], event, only_path })
}

fn drain(life: Option<BootId>) -> Command {
    Command::from(SetDrain { node: ME, drain: true, until: None, boot: life })
}

#[test]
fn asker_may_propose_only_commands_within_its_authority() {
    let state = state();
    let join = || {
        Command::from(Join {
            token_hash: JOIN,
            node: OTHER,
            name: "new".parse().expect("a good name"),
            cluster_addr: String::new(),
            request: [0; 32],
        })
    };
    let cancel = || Command::from(CancelRun { run: RunId(1), force: false });
    let node = Some(ME);
    let stranger = None;
    let by = |token| Ok(Some(TokenId(token)));
    for (number, (member, secret, command, expected)) in [
        // A node with nothing but its certificate.
        (node, None, report(ME), Ok(None)),
        (node, None, report(OTHER), Err(Denial::OfAnother(OTHER))),
        (node, None, drain(Some(BootId(1))), Ok(None)),
        (node, None, drain(None), Err(Denial::NoToken(Right::Admin))),
        (node, None, accept(EventKind::Push), Ok(None)),
        (node, None, accept(EventKind::WorkflowDispatch), Err(Denial::NoToken(Right::Dispatch))),
        (node, None, accept(EventKind::Schedule), Err(Denial::LeaderOnly)),
        (node, None, Command::from(Place { placements: Vec::new() }), Err(Denial::LeaderOnly)),
        (node, None, token(9, [9; 32], Right::Admin, None), Err(Denial::NoToken(Right::Admin))),
        (node, None, Command::from(RemoveRepo { id: RepoId(1) }), Err(Denial::NoToken(Right::Admin))),
        (node, None, join(), Err(Denial::NoJoinToken)),
        (node, Some(JOIN), join(), Ok(None)),
        // The same node, forwarding for a person.
        (node, Some(ADMIN), token(9, [9; 32], Right::Admin, None), by(1)),
        (node, Some(SUBMIT), cancel(), by(2)),
        (
            node,
            Some(SUBMIT),
            token(9, [9; 32], Right::Admin, None),
            Err(Denial::Beyond { has: Right::Submit, needed: Right::Admin }),
        ),
        (node, Some([9; 32]), cancel(), Err(Denial::UnknownToken)),
        // A sender outside the cluster.
        (stranger, None, report(ME), Err(Denial::NoMember)),
        (stranger, None, cancel(), Err(Denial::NoToken(Right::Submit))),
        (stranger, Some(SUBMIT), cancel(), by(2)),
        (stranger, Some(ADMIN), report(ME), Err(Denial::NoMember)),
        (stranger, Some(JOIN), join(), Err(Denial::NoMember)),
        // A node that was removed.
        (Some(GONE), None, report(GONE), Err(Denial::Removed(GONE))),
    ]
    .into_iter()
    .enumerate()
    {
        let found = authorise(&state, &state.requester(member, secret), &command);
        assert_eq!(found, expected, "case {number}: {member:?} with {command:?}");
    }
}

#[test]
fn entry_is_refused_if_its_token_was_revoked_before_it_is_applied() {
    let mut state = state();
    let made = |hash: u8| token(hash.into(), [hash; 32], Right::Read, None);
    let by_admin = |command| Entry { by: Some(TokenId(1)).into(), ..Entry::new(Timestamp(1), command) };
    assert_eq!(state.apply(10, &by_admin(made(10))).0, Reply::Done);
    state.remove_token(TokenId(1));
    let (reply, _) = state.apply(11, &by_admin(made(11)));
    assert!(matches!(reply, Reply::Refused(Refusal::WrongState { .. })), "{reply:?}");
    assert!(!state.tokens.contains(&TokenId(11)));
}

#[test]
fn a_token_allows_nothing_once_it_is_revoked_or_expired() {
    let mut state = state();
    assert_eq!(state.token_allows(TokenId(2), Right::Submit, Subject::Cluster), Ok(()));
    state.now = Timestamp(9);
    assert_eq!(state.token_allows(TokenId(2), Right::Submit, Subject::Cluster), Err(Denial::UnknownToken));
    assert_eq!(state.token_allows(TokenId(3), Right::Read, Subject::Cluster), Err(Denial::UnknownToken));
}
