//! Works out what a token may do. Reads and changes both ask [`ClusterState::right_for`].

use std::sync::Arc;

use domain::limits::ROLE_MILLIS;
use domain::{Grant, Person, PersonId, Principal, Profile, Right, Role, Subject, Timestamp, TokenId};

use crate::{ClusterState, Denial};

/// What one token may do at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Permissions {
    /// The token's own right and grant. Nothing goes beyond them.
    right: Right,
    grant: Option<Arc<Grant>>,
    /// None for a service token or an administrator, whom only the token limits.
    roles: Option<Roles>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Roles {
    from_forge: Arc<Profile>,
    granted: Vec<(Right, Arc<Grant>)>,
    is_operator: bool,
}

impl Permissions {
    pub const EVERYTHING: Self = Self { right: Right::Admin, grant: None, roles: None };

    /// Returns the permissions of somebody without a valid token.
    #[must_use]
    pub fn nothing() -> Self {
        Self { right: Right::Read, grant: Some(Arc::default()), roles: None }
    }

    /// Returns whether the token can read every repository and all ad hoc jobs.
    #[must_use]
    pub fn sees_everything(&self) -> bool {
        self.grant.is_none() && self.roles.is_none()
    }

    /// Returns the right for all repositories whose names begin with `prefix`, including future ones. The forge's roles
    /// are for single repositories, so they do not count.
    #[must_use]
    pub fn right_for_prefix(&self, prefix: &str) -> Option<Right> {
        self.limit(|grant| grant.covers_prefix(prefix), |_| None)
    }

    /// Combines the person's roles with the limits of the token. `own_right` is the right that needs no grant.
    fn limit(
        &self,
        covers: impl Fn(&Grant) -> bool,
        own_right: impl FnOnce(&Roles) -> Option<Right>,
    ) -> Option<Right> {
        if self.grant.as_deref().is_some_and(|grant| !covers(grant)) {
            return None;
        }
        let Some(roles) = &self.roles else { return Some(self.right) };
        let granted = roles.granted.iter().filter(|(_, grant)| covers(grant)).map(|(right, _)| *right);
        Some(granted.chain(own_right(roles)).max()?.min(self.right))
    }
}

impl ClusterState {
    /// Fails if the token is unknown or expired, or if its person has lost access.
    pub fn permissions(&self, token: TokenId, now: Timestamp) -> Result<Permissions, Denial> {
        let record = self.tokens.get(&token).ok_or(Denial::UnknownToken)?;
        if record.expires_at.is_some_and(|end| self.credential_end(end) <= now) {
            return Err(Denial::UnknownToken);
        }
        let roles = record.person().map(|person| self.roles_of(person, now)).transpose()?.flatten();
        Ok(Permissions { right: record.right, grant: record.grant.0.clone(), roles })
    }

    /// Returns what a person's own roles allow, whatever their tokens may do.
    pub fn permissions_of_person(&self, id: PersonId, now: Timestamp) -> Result<Permissions, Denial> {
        Ok(Permissions { right: Right::Admin, grant: None, roles: self.roles_of(id, now)? })
    }

    /// Returns the highest right for a subject, or None if there is none.
    #[must_use]
    pub fn right_for(&self, permissions: &Permissions, subject: Subject) -> Option<Right> {
        if permissions.sees_everything() {
            return Some(permissions.right);
        }
        let subject = self.resolve_subject(subject)?;
        let own_right = |roles: &Roles| match subject {
            Subject::Own => Some(Right::Admin),
            Subject::Cluster => roles.is_operator.then_some(Right::Read),
            Subject::Operations => roles.is_operator.then_some(Right::Admin),
            Subject::Repo(id) => roles.from_forge.right_for(id).filter(|_| self.repos.contains(&id)),
            _ => None,
        };
        permissions.limit(|grant| self.covers(grant, subject), own_right)
    }

    /// Returns whether anyone may read the subject. A trial is never public, because nobody has pushed its changes.
    #[must_use]
    pub fn is_public(&self, subject: Subject) -> bool {
        !self.public_repos.is_empty()
            && matches!(self.resolve_subject(subject), Some(Subject::Repo(id)) if self.repo_status(id).is_public)
            && !self.is_of_trial(subject)
    }

    fn is_of_trial(&self, subject: Subject) -> bool {
        match subject {
            Subject::Run(id) => self.runs.get(&id).is_some_and(|run| run.event.is_trial()),
            Subject::Delivery(id) => self.deliveries.get(&id).is_some_and(|one| one.event.is_trial()),
            _ => false,
        }
    }

    /// Checks that the permissions include the needed right for the subject.
    pub fn allows(&self, permissions: &Permissions, needed: Right, subject: Subject) -> Result<(), Denial> {
        match self.right_for(permissions, subject) {
            Some(has) if has >= needed => Ok(()),
            Some(has) if has == permissions.right => Err(Denial::Beyond { has, needed }),
            _ if permissions.grant.is_none() => Err(Denial::NoRole(role_needed_for(needed, subject))),
            _ if subject == Subject::AdHocJobs => Err(Denial::NoAdHocJobs),
            _ => Err(Denial::OutsideGrant),
        }
    }

    /// Returns the person if the provider has confirmed recently that they may sign in.
    pub fn admitted_person(&self, id: PersonId, now: Timestamp) -> Result<&Person, Denial> {
        let person = self.people.get(&id).ok_or(Denial::UnknownToken)?;
        let connection = self.connections.get(&person.connection).ok_or(Denial::UnknownToken)?;
        if person.credentials.is_empty() || now.millis_since(person.renewed_at) >= ROLE_MILLIS {
            return Err(Denial::SignInExpired(Arc::clone(&person.connection)));
        }
        if !connection.settings.admits(&person.profile.groups) {
            return Err(Denial::NotAdmitted(Arc::clone(&person.connection)));
        }
        Ok(person)
    }

    /// Returns the roles that were given to a person or to one of their groups.
    pub fn granted_roles<'a>(
        &'a self,
        id: PersonId,
        person: &'a Person,
    ) -> impl Iterator<Item = (Role, &'a Arc<Grant>)> {
        let principals = (!self.roles.is_empty()).then(|| principals_of(id, person)).into_iter().flatten();
        principals
            .flat_map(|one| self.roles.range((one.clone(), Role::Viewer)..=(one, Role::Administrator)))
            .map(|((_, role), grant)| (*role, grant))
    }

    /// Returns None for an administrator.
    fn roles_of(&self, id: PersonId, now: Timestamp) -> Result<Option<Roles>, Denial> {
        let person = self.admitted_person(id, now)?;
        let mut roles =
            Roles { from_forge: Arc::clone(&person.profile), granted: Vec::new(), is_operator: false };
        for (role, grant) in self.granted_roles(id, person) {
            match role.right_for_repos() {
                Some(right) => roles.granted.push((right, Arc::clone(grant))),
                None if role == Role::Operator => roles.is_operator = true,
                None => return Ok(None),
            }
        }
        Ok(Some(roles))
    }
}

/// Returns the person and each of their groups.
pub fn principals_of(id: PersonId, person: &Person) -> impl Iterator<Item = Principal> {
    let group =
        |name: &String| Principal::Group { connection: Arc::clone(&person.connection), name: name.clone() };
    person.profile.groups.iter().map(group).chain([Principal::Person(id)])
}

fn role_needed_for(right: Right, subject: Subject) -> Role {
    match (subject, right) {
        (Subject::Operations, _) | (Subject::Cluster, Right::Read) => Role::Operator,
        (Subject::Cluster, _) => Role::Administrator,
        (_, Right::Read) => Role::Viewer,
        (_, Right::Dispatch | Right::Submit) => Role::Developer,
        (_, Right::Admin) => Role::Maintainer,
    }
}
