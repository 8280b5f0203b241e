//! Checks each proposed command against the token of its sender.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use cluster_state::{ClusterState, Denial};
use domain::{Capability, NodeId, Release, SinceFormat, TokenId};
use serde::{Deserialize, Serialize};
use state_machine::{Authority, Command};

use crate::members::hash;

/// A token's secret, as a client presented it. It is forwarded over cluster links, but never stored.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bearer {
    secret: Arc<str>,
    /// The client's address, for the audit log.
    address: SinceFormat<3, Option<IpAddr>>,
}

impl Bearer {
    #[must_use]
    pub fn new(secret: &str) -> Self {
        Self { secret: secret.into(), address: None.into() }
    }

    /// Adds the client's address. Nodes before release 0.3 cannot read it, so it is left out until `release` says
    /// that there are none.
    #[must_use]
    pub fn with_address(self, address: Option<IpAddr>, release: Release) -> Self {
        Self { address: address.filter(|_| release.has(Capability::AuditLog)).into(), ..self }
    }

    #[must_use]
    pub fn secret(&self) -> &str {
        &self.secret
    }

    pub(crate) fn hash(&self) -> [u8; 32] {
        hash(&self.secret)
    }
}

/// Debug output must not contain the secret.
impl fmt::Debug for Bearer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Bearer")
    }
}

#[derive(Debug, Clone)]
pub(crate) struct PendingCommand {
    pub command: Arc<Command>,
    /// None for commands that a node proposes itself.
    pub bearer: Option<Bearer>,
}

impl From<Command> for PendingCommand {
    fn from(command: Command) -> Self {
        Self { command: Arc::new(command), bearer: None }
    }
}

/// Consecutive commands that share one token. Commands are forwarded to the leader in this form.
pub(crate) type CommandGroup = (Option<Bearer>, Vec<Arc<Command>>);

/// Groups consecutive commands with the same token, so that each group's secret is sent and looked up once.
pub(crate) fn group(pending: Vec<PendingCommand>) -> Vec<CommandGroup> {
    let mut groups: Vec<CommandGroup> = Vec::new();
    for PendingCommand { command, bearer } in pending {
        match groups.last_mut() {
            Some((last, commands)) if *last == bearer => commands.push(command),
            _ => groups.push((bearer, vec![command])),
        }
    }
    groups
}

/// Where the leader received the commands from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CommandOrigin {
    /// The leader's own process. Its internal commands need no token, because whoever controls the process
    /// already controls all of the node's data.
    Here,
    Member(NodeId),
    /// A client that has a certificate of the cluster's CA but is not a member.
    Guest,
}

/// The token that allows a command, and the address that it came from.
pub(crate) type Sender = (TokenId, Option<IpAddr>);

/// A command and its authorisation result: its sender if it needs a token, or a denial.
pub(crate) type CheckedCommand = (Arc<Command>, Result<Option<Sender>, Denial>);

impl CommandOrigin {
    /// Checks whether the sender may propose each command. Returns the results in the original order.
    pub(crate) fn authorize(self, state: &ClusterState, groups: Vec<CommandGroup>) -> Vec<CheckedCommand> {
        let mut checked = Vec::new();
        for (bearer, commands) in groups {
            let member = match self {
                Self::Member(node) => Some(node),
                Self::Here | Self::Guest => None,
            };
            let asker = state.requester(member, bearer.as_ref().map(Bearer::hash));
            let address = bearer.as_ref().and_then(|bearer| *bearer.address);
            let authorize = |command: &Command| {
                let needs_token = matches!(command.authority(), Authority::Person(..));
                if self == Self::Here && !(needs_token && bearer.is_some()) {
                    return Ok(None);
                }
                match state_machine::authorise(state, &asker, command) {
                    // Nodes of release 0.1 forward commands without a token.
                    Err(Denial::NoToken(_) | Denial::NoJoinToken)
                        if member.is_some() && !state.forwards_tokens() =>
                    {
                        Ok(None)
                    }
                    // Omit the token id while older nodes remain: they cannot decode entries that have one.
                    checked => Ok(checked?.filter(|_| state.forwards_tokens()).map(|token| (token, address))),
                }
            };
            checked.extend(commands.into_iter().map(|command| {
                let allowed = authorize(&command);
                (command, allowed)
            }));
        }
        checked
    }
}
