//! People and roles as the API shows them.

use cluster_state::ClusterState;
use domain::{Grant, Person, PersonId, Role, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::names::{SHA256, ULID};
use super::{TokenRight, TokenView};

/// Explains how to name a person, a group or a service token.
pub const PRINCIPAL: &str = "A person's name or id, `group:NAME` for an organisation, team or group, or `token:NAME`. \
    If several connections have the name, write `CONNECTION:NAME` or `group:CONNECTION:NAME`.";
pub const ROLES: &[&str] = &["viewer", "developer", "maintainer", "operator", "administrator"];

/// A role that an administrator can give.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum RoleName {
    /// Read the runs of some repositories.
    Viewer,
    /// Also dispatch, cancel, rerun and approve.
    Developer,
    /// Also manage their secrets, variables, environments, caches and notifications.
    Maintainer,
    /// Manage nodes and the queue, without access to repositories.
    Operator,
    /// Do everything.
    Administrator,
}

impl RoleName {
    #[must_use]
    pub fn as_str(self) -> &'static str {
        Role::from(self).as_str()
    }
}

impl From<RoleName> for Role {
    fn from(role: RoleName) -> Self {
        match role {
            RoleName::Viewer => Self::Viewer,
            RoleName::Developer => Self::Developer,
            RoleName::Maintainer => Self::Maintainer,
            RoleName::Operator => Self::Operator,
            RoleName::Administrator => Self::Administrator,
        }
    }
}

impl From<Role> for RoleName {
    fn from(role: Role) -> Self {
        match role {
            Role::Viewer => Self::Viewer,
            Role::Developer => Self::Developer,
            Role::Maintainer => Self::Maintainer,
            Role::Operator => Self::Operator,
            Role::Administrator => Self::Administrator,
        }
    }
}

/// The caller of a request.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct MeView {
    /// The person's name, or `token:NAME` for a service token.
    pub name: String,
    /// The token of the request.
    pub token: TokenView,
    /// The person; null for a service token.
    pub person: Option<PersonView>,
    /// Names of the connections through which the caller can enable repositories.
    pub forges: Vec<String>,
}

/// A person who has signed in.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct PersonView {
    /// ID of the person.
    #[schemars(extend("pattern" = ULID))]
    pub id: String,
    /// Name in the forge or identity provider.
    pub name: String,
    /// Name of the connection through which the person signs in.
    pub connection: String,
    /// The person's organisations, teams or groups, in lower case.
    pub groups: Vec<String>,
    /// The roles that administrators have given to the person or their groups.
    pub roles: Vec<RoleView>,
    /// Number of enabled repositories for which the forge gives the person a role.
    pub forge_repos: u64,
    /// Why the person has no access now; null if they have.
    pub blocked: Option<String>,
    /// Time of the last sign-in.
    pub signed_in_at: u64,
    /// Time when the provider last confirmed the person.
    pub renewed_at: u64,
}

impl PersonView {
    #[must_use]
    pub fn from_state(state: &ClusterState, id: PersonId, person: &Person, now: Timestamp) -> Self {
        let name = person.profile.name.to_string();
        Self {
            id: id.to_string(),
            connection: person.connection.to_string(),
            groups: person.profile.groups.clone(),
            roles: state
                .granted_roles(id, person)
                .map(|(role, grant)| RoleView::new(name.clone(), role, grant))
                .collect(),
            forge_repos: person.profile.roles.len() as u64,
            blocked: state.admitted_person(id, now).err().map(|denial| match denial {
                cluster_state::Denial::NotAdmitted(_) => "in no listed organisation or group".to_owned(),
                _ => "the sign-in has ended".to_owned(),
            }),
            signed_in_at: person.signed_in_at.0,
            renewed_at: person.renewed_at.0,
            name,
        }
    }
}

/// Answer to removing a person.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct PersonRemoved {
    /// The person, as `CONNECTION:NAME`.
    pub removed: String,
}

/// A role that an administrator has given.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RoleView {
    /// The person or group that has the role.
    pub who: String,
    /// Name of the role.
    pub role: RoleName,
    /// Names and prefixes of the repositories that the role is for; empty for an operator or administrator.
    pub repos: Vec<String>,
    /// True if the role is also for ad hoc jobs.
    pub ad_hoc: bool,
}

impl RoleView {
    pub fn new(who: String, role: Role, grant: &Grant) -> Self {
        Self { who, role: role.into(), repos: grant.repos.clone(), ad_hoc: grant.ad_hoc }
    }
}

/// What a role is for. A viewer, developer or maintainer needs at least one of the fields, the others none.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PutRole {
    /// Names such as `acme/web`, or prefixes such as `acme/*`.
    pub repos: Vec<String>,
    /// True if the role is also for ad hoc jobs.
    pub ad_hoc: bool,
    /// True to add these to what the role is for already. Otherwise they replace it.
    #[serde(skip_serializing_if = "super::is_default")]
    pub add: bool,
    /// True to fail unless the person or group has the role already.
    #[serde(skip_serializing_if = "super::is_default")]
    pub must_exist: bool,
}

/// Answer to giving a role.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RolePut")]
pub struct PutRoleReply {
    /// The full name of the person or group.
    pub who: String,
    /// Names that match nothing now, and may be misspelled.
    pub warnings: Vec<String>,
}

/// Answer to taking a role away.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RoleRemoved {
    /// The full name of the person or group.
    pub who: String,
    /// Name of the role.
    pub role: RoleName,
}

/// A token that a person creates for themselves.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewOwnToken {
    /// Name that says what the token is for; 1 to 100 bytes without control characters.
    #[schemars(length(min = 1, max = 100))]
    pub name: String,
    /// The most that the token may do: `read`, `submit` or `admin`.
    pub right: TokenRight,
    /// Seconds until the token expires, at most 366 days. Default: 90 days, or when the caller's token expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub expires_in_seconds: Option<u64>,
    /// Limit the token to these repositories: names such as `acme/web`, or prefixes such as `acme/*`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repos: Option<Vec<String>>,
    /// True to limit the token to ad hoc jobs, in addition to `repos`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ad_hoc: bool,
    /// SHA-256 of a secret that the client has generated, as `troupe login` does. The answer then has no secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("pattern" = SHA256))]
    pub secret_sha256: Option<String>,
}
