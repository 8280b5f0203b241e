//! Decides whether a requester may propose a command.

use cluster_state::{ClusterState, Denial, Requester};
use domain::{Refusal, TokenId};

use crate::{Authority, Command, Entry};

/// Checks that `asker` may propose the command. Returns the API token that allows it, if the command
/// needs a token.
pub fn authorise(
    state: &ClusterState,
    asker: &Requester,
    command: &Command,
) -> Result<Option<TokenId>, Denial> {
    if let Some(member) = asker.member.filter(|member| state.removed.contains(member)) {
        return Err(Denial::Removed(member));
    }
    let authority = command.authority();
    if let Authority::Person(needed, subject) = authority {
        if asker.secret.is_none() {
            return Err(Denial::NoToken(needed));
        }
        let token = asker.token.ok_or(Denial::UnknownToken)?;
        return state.token_allows(token, needed, subject).map(|()| Some(token));
    }
    let member = asker.member.ok_or(Denial::NoMember)?;
    match authority {
        Authority::Node(node) if node != member && !state.is_worker(node) => Err(Denial::OfAnother(node)),
        Authority::Expander(delivery) if state.is_assigned_elsewhere(delivery, member) => {
            Err(Denial::GivenToAnother(delivery))
        }
        Authority::JoinToken(hash) if asker.secret != Some(hash) => Err(Denial::NoJoinToken),
        Authority::Leader => Err(Denial::LeaderOnly),
        _ => Ok(None),
    }
}

/// Checks the entry's API token again at apply time. The token may have been revoked since the entry was
/// proposed.
pub(crate) fn recheck_token(state: &ClusterState, entry: &Entry) -> Result<(), Refusal> {
    let (Some(token), Authority::Person(needed, subject)) = (*entry.by, entry.command.authority()) else {
        return Ok(());
    };
    state.token_allows(token, needed, subject).map_err(|denial| Refusal::WrongState {
        what: format!("token {token}"),
        state: denial.to_string(),
        wanted: "this any more".to_owned(),
    })
}
