//! Finds API tokens by the hash of their secret, so that a request does not scan them all.

use crate::table::Tree;
use crate::{ClusterState, Digest, Token, TokenId};

/// Derived from the table `tokens`. It is neither stored nor hashed, but rebuilt when a state is loaded.
#[derive(Debug, Clone, Default)]
pub struct TokenIndex(Tree<(Digest, TokenId), ()>);

impl PartialEq for TokenIndex {
    fn eq(&self, other: &Self) -> bool {
        self.0.iter().eq(other.0.iter())
    }
}

impl ClusterState {
    /// Finds a token by the hash of its secret, even if the token has expired. The time that this takes
    /// depends only on hashes, which say nothing about the secrets.
    #[must_use]
    pub fn find_token(&self, hash: &Digest) -> Option<(TokenId, &Token)> {
        let ((_, id), ()) =
            self.token_index.0.range((*hash, TokenId(0))..=(*hash, TokenId(u128::MAX))).next()?;
        Some((*id, self.tokens.get(id)?))
    }

    pub(crate) fn insert_token(&mut self, id: TokenId, token: Token) {
        self.remove_token(id);
        self.token_index.0.insert((token.hash, id), ());
        self.tokens.insert(id, token);
    }

    pub(crate) fn remove_token(&mut self, id: TokenId) {
        if let Some(token) = self.tokens.remove(&id) {
            self.token_index.0.remove(&(token.hash, id));
        }
    }

    pub(crate) fn rebuild_token_index(&mut self) {
        self.token_index = TokenIndex::default();
        for (id, token) in self.tokens.iter() {
            self.token_index.0.insert((token.hash, *id), ());
        }
    }
}
