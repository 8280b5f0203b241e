//! Finds the session behind an artifact's ticket, and what it may see.

use std::sync::Arc;

use domain::{Digest, PersonId, Session};

use super::Queries;

impl Queries {
    /// Returns the valid session whose key starts with `prefix`.
    pub(crate) fn session_by_prefix(&self, prefix: &[u8]) -> Option<&Session> {
        let mut lowest = Digest::default();
        lowest.get_mut(..prefix.len())?.copy_from_slice(prefix);
        let (key, _) = self.state.sessions.range(lowest..).next()?;
        self.valid_session(key).filter(|_| key.starts_with(prefix))
    }

    pub(crate) fn person_of_session(&self, session: &Session) -> Option<PersonId> {
        self.state.tokens.get(&session.token)?.person()
    }

    pub(crate) fn for_session(&self, session: &Session) -> Self {
        Self::new(Arc::clone(&self.state), Some(session.token))
    }
}
