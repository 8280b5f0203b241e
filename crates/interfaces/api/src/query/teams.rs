//! Queries about connections, people, roles and the audit log.

use std::collections::BTreeMap;
use std::sync::Arc;

use clock::now;
use domain::{
    AuditArchive, AuditRecord, Connection, ConnectionKind, LogIndex, PersonId, Principal, RepoId, RepoLink,
    Right, Subject, TokenId,
};

use super::Queries;
use crate::dto::{ConnectionView, MeView, PersonView, RoleView, TokenView};
use crate::page::{Page, PageRequest};
use crate::problem::Problem;

impl Queries {
    /// Returns the name and kind of each connection. Anyone may know them, to choose one for signing in.
    pub fn connection_names(&self) -> impl Iterator<Item = (&str, ConnectionKind)> {
        self.state.connections.iter().map(|(name, connection)| (&**name, connection.settings.kind))
    }

    /// Returns the connections to forges through which the caller can enable repositories.
    pub fn own_forges(&self) -> Vec<&str> {
        let own = self
            .viewer
            .and_then(|token| self.state.person_of_token(token))
            .map(|(_, person)| &*person.connection);
        let is_usable = |name: &str| own == Some(name) || self.has_right(Right::Admin, Subject::Cluster);
        let forges =
            self.connection_names().filter(|(name, kind)| *kind != ConnectionKind::Oidc && is_usable(name));
        forges.map(|(name, _)| name).collect()
    }

    pub(crate) fn connection(&self, name: &str) -> Option<&Connection> {
        self.state.connections.get(&name.into())
    }

    pub(crate) fn connection_views(&self) -> Vec<ConnectionView> {
        let all = self.state.connections.iter();
        all.map(|(name, connection)| ConnectionView::from_state(&self.state, name, connection)).collect()
    }

    pub(crate) fn linked_repo(&self, connection: &Arc<str>, forge_id: u64) -> Option<RepoId> {
        self.state.linked_repo(connection, forge_id)
    }

    pub fn repo_link(&self, repo: RepoId) -> Option<&RepoLink> {
        self.state.repo_status(repo).link
    }

    /// Returns the repositories whose last webhook, fetch or commit status failed. Only those with a role see that.
    pub fn failing_repos(&self) -> std::collections::BTreeSet<RepoId> {
        let failed = self.state.contacts.iter().filter(|(_, contact)| contact.error.is_some());
        failed
            .map(|((repo, _), _)| *repo)
            .filter(|repo| self.has_right(Right::Read, Subject::Repo(*repo)))
            .collect()
    }

    /// Returns a person as `CONNECTION:NAME`, for administrators only.
    pub fn person_name(&self, id: PersonId) -> Option<String> {
        let is_visible = self.has_right(Right::Admin, Subject::Cluster) && self.state.people.contains(&id);
        is_visible.then(|| self.principal_name(&Principal::Person(id)))
    }

    pub fn has_public_repos(&self) -> bool {
        !self.state.public_repos.is_empty()
    }

    pub fn inactivity(&self, repo: domain::RepoId) -> Option<cluster_state::Inactivity> {
        self.state.repo_status(repo).inactivity
    }

    pub fn disabled_workflows(&self, repo: domain::RepoId) -> impl Iterator<Item = &str> {
        self.state.disabled_workflows_of(repo)
    }

    pub(crate) fn me_view(&self) -> Option<MeView> {
        let id = self.viewer?;
        let person = self.state.person_of_token(id);
        let is_limited = self.state.tokens.get(&id)?.grant.is_some();
        let view = |(id, person)| {
            let view = PersonView::from_state(&self.state, id, person, now());
            // They name what lies outside the token's grant.
            if is_limited { PersonView { groups: Vec::new(), roles: Vec::new(), ..view } } else { view }
        };
        Some(MeView {
            name: self.state.holder_name(id)?.to_string(),
            token: TokenView::from_token(id, self.state.tokens.get(&id)?),
            person: person.map(view),
            forges: self.own_forges().into_iter().map(str::to_owned).collect(),
        })
    }

    /// A token with limits sees only itself.
    pub(crate) fn own_token_views(&self, person: PersonId) -> Vec<TokenView> {
        let sees_all =
            self.viewer.and_then(|id| self.state.tokens.get(&id)).is_some_and(|own| own.is_unlimited());
        self.state
            .tokens_of(Some(person))
            .filter(|(id, _)| sees_all || Some(*id) == self.viewer)
            .map(|(id, token)| TokenView::from_token(id, token))
            .collect()
    }

    pub(crate) fn people_page(&self, page: PageRequest<PersonId>, search: &str) -> Page<PersonView> {
        let search = search.to_lowercase();
        let all = self.state.people.range((std::ops::Bound::Unbounded, page.end())).rev();
        let matching = all.filter(|(_, person)| person.profile.name.to_lowercase().contains(&search));
        Page::take(
            page.limit,
            matching.map(|(id, person)| (*id, PersonView::from_state(&self.state, *id, person, now()))),
        )
    }

    /// Warns if a connection's new settings leave out people whom it admits now, as a misspelled group does.
    pub(crate) fn lockout_warning(&self, name: &str, new: &domain::ConnectionSettings) -> Option<String> {
        let old = &self.connection(name)?.settings;
        let people = self.state.people.iter().filter(|(_, person)| *person.connection == *name);
        let count = people
            .filter(|(_, it)| old.admits(&it.profile.groups) && !new.admits(&it.profile.groups))
            .count();
        (count > 0)
            .then(|| format!("people who signed in and are in none of these groups lose access: {count}"))
    }

    /// Returns an empty grant if the principal lacks the role.
    pub(crate) fn grant_of_role(&self, principal: &Principal, role: domain::Role) -> Option<domain::Grant> {
        self.state.roles.get(&(principal.clone(), role)).map(|grant| (**grant).clone())
    }

    pub(crate) fn role_views(&self) -> Vec<RoleView> {
        let all = self.state.roles.iter();
        all.map(|((who, role), grant)| RoleView::new(self.state.principal_name(who), *role, grant)).collect()
    }

    /// Finds a person, group or service token by the text that people type for it. See [`crate::dto::PRINCIPAL`].
    pub(crate) fn resolve_principal(&self, field: &str, text: &str) -> Result<Principal, Problem> {
        let text = text.trim();
        let (found, hint): (Vec<_>, _) = if let Some(name) = text.strip_prefix("token:") {
            let is_named = |id: TokenId, own: &str| own == name || name.parse() == Ok(id);
            let tokens = self.tokens().filter(|(id, token)| is_named(*id, &token.name));
            (tokens.map(|(id, _)| Principal::Token(id)).collect(), "there is no such service token")
        } else if let Some(name) = text.strip_prefix("group:") {
            let (connections, name) = self.split_connection(name);
            let group = |connection| Principal::Group { connection, name: name.to_lowercase() };
            (connections.into_iter().map(group).collect(), "the cluster has no connection")
        } else {
            let (connections, name) = self.split_connection(text.trim_start_matches('@'));
            let people = self.state.people.iter().filter(|(id, person)| {
                name.parse() == Ok(**id)
                    || connections.contains(&person.connection)
                        && person.profile.name.eq_ignore_ascii_case(name)
            });
            let hint = "nobody with this name has signed in yet; write a group as group:NAME";
            (people.map(|(id, _)| Principal::Person(*id)).collect(), hint)
        };
        match &found[..] {
            [one] => Ok(one.clone()),
            [] => Err(Problem::invalid(field, format!("{text:.100?}: {hint}"))),
            several => {
                let names: Vec<_> = several.iter().map(|one| self.exact_name(one)).collect();
                Err(Problem::invalid(
                    field,
                    format!("{text:.100?} is ambiguous; write one of {}", names.join(", ")),
                ))
            }
        }
    }

    /// Returns the connection that `CONNECTION:NAME` names, or all connections for a plain name.
    fn split_connection<'a>(&self, text: &'a str) -> (Vec<Arc<str>>, &'a str) {
        match text.split_once(':').filter(|(connection, _)| self.connection(connection).is_some()) {
            Some((connection, name)) => (vec![connection.into()], name),
            None => (self.state.connections.iter().map(|(name, _)| Arc::clone(name)).collect(), text),
        }
    }

    fn exact_name(&self, principal: &Principal) -> String {
        match principal {
            Principal::Person(id) => format!("{id} (for {})", self.state.principal_name(principal)),
            Principal::Token(id) => format!("token:{id}"),
            Principal::Group { .. } => self.state.principal_name(principal),
        }
    }

    /// Returns false for a group without a known member, whose name may be misspelled.
    pub(crate) fn has_members(&self, principal: &Principal) -> bool {
        let Principal::Group { connection, name } = principal else { return true };
        self.state
            .people
            .iter()
            .any(|(_, person)| person.connection == *connection && person.profile.groups.contains(name))
    }

    pub(crate) fn principal_name(&self, principal: &Principal) -> String {
        self.state.principal_name(principal)
    }

    /// Returns the newest record of an action for each of its targets, which are in lower case. Reads no archives, and
    /// is empty unless the caller may read the audit log.
    pub fn last_actions(
        &self,
        action: &str,
        repo: Option<&domain::RepoName>,
    ) -> BTreeMap<String, &AuditRecord> {
        let may_read = self.has_right(Right::Admin, Subject::Cluster);
        let mut last = BTreeMap::new();
        for (_, record) in self.audit_before(LogIndex::MAX).take_while(|_| may_read) {
            if *record.action == *action && record.repo.as_ref() == repo && record.refusal.is_none() {
                last.entry(record.target.to_lowercase()).or_insert(record);
            }
        }
        last
    }

    /// Returns the audit records before an index that are still in the state, newest first.
    pub(crate) fn audit_before(&self, index: LogIndex) -> impl Iterator<Item = (LogIndex, &AuditRecord)> {
        self.state.audit.range(..index).rev().map(|(index, record)| (*index, &**record))
    }

    /// Returns the archives that may have records before an index, newest first, each with its last index. Leaves
    /// out archives whose loss an administrator has acknowledged.
    pub(crate) fn audit_archives_before(
        &self,
        index: LogIndex,
    ) -> impl Iterator<Item = (LogIndex, AuditArchive)> {
        let archives = &self.state.audit_archives;
        let all = archives.range(index..).next().into_iter().chain(archives.range(..index).rev());
        let is_forgotten = |archive: &AuditArchive| {
            self.state.copies.get(&archive.blob.digest).is_some_and(|copies| *copies.forgotten)
        };
        all.map(|(last, archive)| (*last, *archive))
            .filter(move |(_, archive)| archive.first < index && !is_forgotten(archive))
    }
}
