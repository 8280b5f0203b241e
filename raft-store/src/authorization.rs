//! Checks each proposed command against the token of its sender.
//!
//! The leader makes this check before it appends a command, whichever node has received the command first.
//!
//! The *agreed release* is the release of Troupe that all members support, as the replicated state records
//! it.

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

    /// Adds the client's address, if the cluster's agreed `release` allows it. The address enters the log,
    /// and the members may still go back to a release that cannot read it.
    #[must_use]
    pub fn with_address(self, address: Option<IpAddr>, release: Release) -> Self {
        let address = address.filter(|_| release.has(Capability::AuditLog));
        Self { address: address.into(), ..self }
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

/// A command that the leader has not checked yet.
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
            Some((last_bearer, commands)) if *last_bearer == bearer => commands.push(command),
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

/// The token that allows a command, and the address of the client that presented it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sender {
    pub token: TokenId,
    pub address: Option<IpAddr>,
}

/// A command and the result of its check. `Ok` allows the command, and holds the sender to record in the log
/// entry. It holds None if the command needs no token, or if the cluster's release cannot record a sender.
pub(crate) type CheckedCommand = (Arc<Command>, Result<Option<Sender>, Denial>);

impl CommandOrigin {
    /// Checks whether the sender may propose each command. Returns the results in the original order.
    pub(crate) fn authorize(self, state: &ClusterState, groups: Vec<CommandGroup>) -> Vec<CheckedCommand> {
        let member = match self {
            Self::Member(node) => Some(node),
            Self::Here | Self::Guest => None,
        };

        let mut checked = Vec::new();
        for (bearer, commands) in groups {
            let requester = state.requester(member, bearer.as_ref().map(Bearer::hash));
            let address = bearer.as_ref().and_then(|bearer| *bearer.address);

            for command in commands {
                if self.is_trusted(&command, bearer.as_ref()) {
                    checked.push((command, Ok(None)));
                    continue;
                }

                // At release 0.1, the members may still go back to a build that cannot decode an entry with a token.
                let recorded = |token: Option<TokenId>| token.filter(|_| state.records_tokens());
                let sender = state_machine::authorise(state, &requester, &command)
                    .map(|token| recorded(token).map(|token| Sender { token, address }));
                checked.push((command, sender));
            }
        }

        checked
    }

    /// Whether the command needs no check: it comes from the leader's own process, and not from a person.
    fn is_trusted(self, command: &Command, bearer: Option<&Bearer>) -> bool {
        let is_from_person = matches!(command.authority(), Authority::Person(..)) && bearer.is_some();
        self == Self::Here && !is_from_person
    }
}
