//! Checks each proposed command against the token of its sender.

use std::fmt;
use std::sync::Arc;

use domain::{Authority, ClusterState, Command, Denial, NodeId, TokenId};
use serde::{Deserialize, Serialize};

use crate::members::hash;

/// A token's secret, as a client presented it. It is forwarded over cluster links, but never stored.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bearer(Arc<str>);

impl Bearer {
    #[must_use]
    pub fn new(secret: &str) -> Self {
        Self(secret.into())
    }

    #[must_use]
    pub fn secret(&self) -> &str {
        &self.0
    }

    pub(crate) fn hash(&self) -> [u8; 32] {
        hash(&self.0)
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

/// A command and its authorisation result: the id of the token that allows it (if any), or a denial.
pub(crate) type CheckedCommand = (Arc<Command>, Result<Option<TokenId>, Denial>);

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
            let authorize = |command: &Command| {
                let needs_token = matches!(command.authority(), Authority::Person(..));
                if self == Self::Here && !(needs_token && bearer.is_some()) {
                    return Ok(None);
                }
                match state.authorise(&asker, command) {
                    // Nodes of release 0.1 forward commands without a token.
                    Err(Denial::NoToken(_) | Denial::NoJoinToken)
                        if member.is_some() && !state.forwards_tokens() =>
                    {
                        Ok(None)
                    }
                    // Omit the token id while older nodes remain: they cannot decode entries that have one.
                    checked => checked.map(|token| token.filter(|_| state.forwards_tokens())),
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
