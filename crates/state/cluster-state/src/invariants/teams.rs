//! The invariants of people, connections and the audit log.

use std::sync::Arc;

use super::{Check, violation};
use crate::ClusterState;

/// a person's token has its person, a person has their connection, and the tables of enabled repositories
/// agree.
pub(super) fn people_and_links_are_consistent(state: &ClusterState) -> Check {
    let mut owners = state.tokens.iter().filter_map(|(_, token)| token.person());
    if let Some(person) = owners.find(|person| !state.people.contains(person)) {
        return violation("A-1", format!("a token belongs to the unknown person {person}"));
    }
    if let Some((id, _)) =
        state.people.iter().find(|(_, person)| !state.connections.contains(&person.connection))
    {
        return violation("A-1", format!("person {id} has no connection"));
    }
    for (id, link) in state.repo_links.iter() {
        let is_known = state.repos.contains(id) && state.connections.contains(&link.connection);
        if !is_known || state.linked_repo(&link.connection, link.forge_id) != Some(*id) {
            return violation("A-1", format!("repository {id} has the link {link:?}"));
        }
    }
    if state.linked_repos.iter().filter(|(_, repo)| repo.is_some()).count() != state.repo_links.len() {
        return violation("A-1", "a forge's id leads to a repository without a link");
    }
    Ok(())
}

/// an audit record never changes, and leaves the state only for an archive.
pub(super) fn audit_records_never_change(before: &ClusterState, after: &ClusterState) -> Check {
    let archived = after.audit_archives.iter().next_back().map(|(last, _)| *last);
    let mut changed = None;
    after.audit.changes_since(&before.audit, |index, was: Option<&Arc<_>>, is| {
        if was.is_some() && (is.is_some() || Some(*index) > archived) {
            changed = Some(*index);
        }
    });
    changed
        .map_or(Ok(()), |index| violation("A-2", format!("the audit record {index} was changed or removed")))
}
