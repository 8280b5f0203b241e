//! Finds API tokens and their sessions without a scan.

use domain::{Capability, Digest, PersonId, Session, Timestamp, Token, TokenId};

use crate::{ClusterState, Tree};

/// Derived from the tables `tokens` and `sessions`. It is neither stored nor hashed, but rebuilt when a state is
/// loaded.
#[derive(Debug, Clone, Default)]
pub struct TokenIndex {
    by_hash: Tree<(Digest, TokenId), ()>,
    by_person: Tree<(Option<PersonId>, TokenId), ()>,
    by_expiry: Tree<(Timestamp, TokenId), ()>,
    sessions: Tree<(TokenId, Digest), ()>,
}

impl PartialEq for TokenIndex {
    fn eq(&self, other: &Self) -> bool {
        self.by_hash.iter().eq(other.by_hash.iter())
            && self.by_person.iter().eq(other.by_person.iter())
            && self.by_expiry.iter().eq(other.by_expiry.iter())
            && self.sessions.iter().eq(other.sessions.iter())
    }
}

impl TokenIndex {
    fn add(&mut self, id: TokenId, token: &Token) {
        self.by_hash.insert((token.hash, id), ());
        self.by_person.insert((token.person(), id), ());
        if let Some(end) = token.expires_at {
            self.by_expiry.insert((end, id), ());
        }
    }
}

const LAST_ID: TokenId = TokenId(u128::MAX);

impl ClusterState {
    /// Finds a token by the hash of its secret, even if the token has expired. The time that this takes
    /// depends only on hashes, which say nothing about the secrets.
    #[must_use]
    pub fn find_token(&self, hash: &Digest) -> Option<(TokenId, &Token)> {
        let ((_, id), ()) = self.token_index.by_hash.range((*hash, TokenId(0))..=(*hash, LAST_ID)).next()?;
        Some((*id, self.tokens.get(id)?))
    }

    /// Returns a person's tokens, or the service tokens, oldest first.
    pub fn tokens_of(&self, person: Option<PersonId>) -> impl Iterator<Item = (TokenId, &Token)> {
        let ids = self.token_index.by_person.range((person, TokenId(0))..=(person, LAST_ID));
        ids.filter_map(|((_, id), ())| Some((*id, self.tokens.get(id)?)))
    }

    pub fn tokens_expired_before(&self, time: Timestamp) -> impl Iterator<Item = (Timestamp, TokenId)> {
        self.token_index.by_expiry.range(..(time, TokenId(0))).map(|(key, ())| *key)
    }

    pub fn sessions_of(&self, token: TokenId) -> impl Iterator<Item = (Digest, &Session)> {
        let keys = self.token_index.sessions.range((token, [0; 32])..=(token, [u8::MAX; 32]));
        keys.filter_map(|((_, key), ())| Some((*key, self.sessions.get(key)?)))
    }

    pub fn insert_token(&mut self, id: TokenId, token: Token) {
        self.remove_token(id);
        self.token_index.add(id, &token);
        self.tokens.insert(id, token);
    }

    pub fn remove_token(&mut self, id: TokenId) {
        let Some(token) = self.tokens.remove(&id) else { return };
        self.token_index.by_hash.remove(&(token.hash, id));
        self.token_index.by_person.remove(&(token.person(), id));
        if let Some(end) = token.expires_at {
            self.token_index.by_expiry.remove(&(end, id));
        }
        if self.release.has(Capability::SessionsEndWithToken) {
            for key in Vec::from_iter(self.sessions_of(id).map(|(key, _)| key)) {
                self.remove_session(&key);
            }
        }
    }

    pub fn insert_session(&mut self, key: Digest, session: Session) {
        self.token_index.sessions.insert((session.token, key), ());
        self.sessions.insert(key, session);
    }

    pub fn remove_session(&mut self, key: &Digest) {
        if let Some(session) = self.sessions.remove(key) {
            self.token_index.sessions.remove(&(session.token, *key));
        }
    }

    pub(crate) fn rebuild_token_index(&mut self) {
        self.token_index = TokenIndex::default();
        for (id, token) in self.tokens.iter() {
            self.token_index.add(*id, token);
        }
        for (key, session) in self.sessions.iter() {
            self.token_index.sessions.insert((session.token, *key), ());
        }
    }
}
