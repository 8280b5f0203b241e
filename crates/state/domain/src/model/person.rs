//! People who sign in through a connection, and the roles that they have.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::limits::{MAX_GROUPS, MAX_NAME_BYTES};
use crate::{Fence, PersonId, Refusal, RepoId, Right, Sealed, SinceFormat, Timestamp, TokenId, invalid};

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Person {
    pub connection: Arc<str>,
    /// The provider's id of the person. Unlike the name, it never passes to somebody else.
    pub subject: Arc<str>,
    pub profile: Arc<Profile>,
    /// The person's tokens for the provider, as JSON. Empty once the provider has rejected them.
    pub credentials: Sealed,
    /// When the provider last confirmed the profile.
    pub renewed_at: Timestamp,
    /// The [`crate::Connection::repos_version`] for which the roles were read.
    pub repos_version: Fence,
    pub signed_in_at: Timestamp,
}

/// What the provider says about a person.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Profile {
    pub name: Arc<str>,
    /// Organisations, teams or groups, in lower case.
    pub groups: Vec<String>,
    /// The person's rights in the forge for the enabled repositories, sorted by repository.
    pub roles: Vec<(RepoId, Right)>,
    /// Empty if the provider names no address.
    pub mail: SinceFormat<4, String>,
}

impl Profile {
    #[must_use]
    pub fn right_for(&self, repo: RepoId) -> Option<Right> {
        self.roles.binary_search_by_key(&repo, |(id, _)| *id).ok().map(|at| self.roles[at].1)
    }

    pub fn check(&self) -> Result<(), Refusal> {
        // Names with a colon could pass for `token:NAME` in runs and in the audit log.
        if !(1..=MAX_NAME_BYTES).contains(&self.name.len())
            || self.name.contains(|c: char| c == ':' || c.is_control())
        {
            return Err(invalid("name", format!("expected 1 to {MAX_NAME_BYTES} bytes without a colon")));
        }
        if self.groups.len() > MAX_GROUPS {
            return Err(invalid(
                "groups",
                format!("there are {}, the limit is {MAX_GROUPS}", self.groups.len()),
            ));
        }
        if !self.roles.is_sorted_by(|one, next| one.0 < next.0) {
            return Err(invalid("roles", "they are not sorted"));
        }
        Ok(())
    }
}

/// A role that Troupe stores, in addition to those that come from the forge.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Role {
    Viewer,
    Developer,
    Maintainer,
    /// Manages nodes and the queue, and reads about the cluster. Gives no access to repositories.
    Operator,
    Administrator,
}

impl Role {
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Developer => "developer",
            Self::Maintainer => "maintainer",
            Self::Operator => "operator",
            Self::Administrator => "administrator",
        }
    }

    /// Returns the right that the role gives for its repositories. None for the roles of the whole cluster.
    #[must_use]
    pub fn right_for_repos(self) -> Option<Right> {
        match self {
            Self::Viewer => Some(Right::Read),
            Self::Developer => Some(Right::Submit),
            Self::Maintainer => Some(Right::Admin),
            Self::Operator | Self::Administrator => None,
        }
    }
}

/// Somebody who can be given a role, or be named as a reviewer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Principal {
    Person(PersonId),
    /// The members of an organisation, team or group. `name` is in lower case.
    Group {
        connection: Arc<str>,
        name: String,
    },
    /// A service token.
    Token(TokenId),
}
