//! Creates API tokens, and revokes API tokens and unused join tokens.

use std::sync::Arc;

use domain::limits::{EXPIRED_TOKEN_RETENTION_MILLIS, MAX_TOKEN_NAME_BYTES, MAX_TOKENS};
use domain::{
    Grant, NodeId, Refusal, Reply, Right, SinceFormat, Subject, Timestamp, Token, TokenId, invalid,
    not_found, wrong_state,
};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateToken {
    pub id: TokenId,
    /// What the token is for.
    pub name: String,
    /// SHA-256 of the token's secret.
    pub hash: [u8; 32],
    pub right: Right,
    /// None if the token never expires.
    pub expires_at: Option<Timestamp>,
    /// None if the right applies to the whole cluster.
    pub grant: SinceFormat<3, Option<Arc<Grant>>>,
}

impl ApplyCommand for CreateToken {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let token = self.to_token(context.state.now);
        context.check_new_token(self.id, &token)?;
        context.forget_expired_tokens();
        let count = context.state.tokens_of(None).count();
        if count >= MAX_TOKENS {
            return Err(invalid(
                "tokens",
                format!("there are {count}, which is the limit; revoke some first"),
            ));
        }
        context.state.insert_token(self.id, token);
        Ok(Reply::Done)
    }
}

impl CreateToken {
    fn to_token(&self, created_at: Timestamp) -> Token {
        let Self { name, hash, right, expires_at, grant, .. } = self.clone();
        Token { name, hash, right, created_at, expires_at, grant, owner: None.into() }
    }
}

/// Creates a token for root on a peer's machine, who needs no other token. The limit of tokens does not apply,
/// because without this token nobody may be able to revoke one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateLocalToken {
    pub node: NodeId,
    pub token: CreateToken,
}

impl ApplyCommand for CreateLocalToken {
    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        // `Authority::Node` lets a peer speak for a worker.
        if context.state.is_worker(self.node) {
            return Err(wrong_state(format!("node {}", self.node), "a worker", "creating a token"));
        }
        let token = self.token.to_token(context.state.now);
        context.check_new_token(self.token.id, &token)?;
        context.state.insert_token(self.token.id, token);
        Ok(Reply::Done)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokeToken {
    pub id: TokenId,
}

impl ApplyCommand for RevokeToken {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let id = self.id;
        // A used join token cannot be revoked. It records which node joined, and that node may need to retry
        // its request.
        if let Some(token) = context.state.join_tokens.get(&id) {
            if token.used.is_some() {
                return Err(wrong_state(format!("join token {id}"), "used already", "revoking it"));
            }
            context.state.join_tokens.remove(&id);
            return Ok(Reply::Done);
        }
        let lasting = |token: &Token| token.is_unlimited() && token.expires_at.is_none();
        let token = context.state.tokens.get(&id).ok_or_else(|| not_found("token", id))?;
        if lasting(token) && context.state.tokens_of(None).filter(|(_, token)| lasting(token)).count() == 1 {
            return Err(wrong_state(format!("token {id}"), "the last admin token", "revoking it"));
        }
        context.revoke_token(id);
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    pub(super) fn check_new_token(&self, id: TokenId, token: &Token) -> Result<(), Refusal> {
        if let Some(grant) = &*token.grant {
            grant.check().map_err(|why| invalid("repos", why))?;
        }
        if token.name.is_empty() || token.name.len() > MAX_TOKEN_NAME_BYTES {
            return Err(invalid("name", format!("1 to {MAX_TOKEN_NAME_BYTES} bytes are allowed")));
        }
        if self.state.tokens.contains(&id) {
            return Err(Refusal::AlreadyDone { what: format!("making the token {id}") });
        }
        Ok(())
    }

    /// Removes tokens that expired more than a day ago. Until then they are shown, so that people can see why
    /// a token is refused.
    pub(super) fn forget_expired_tokens(&mut self) {
        let day_ago = Timestamp(self.state.now.0.saturating_sub(EXPIRED_TOKEN_RETENTION_MILLIS));
        let state = &*self.state;
        let expired = state.tokens_expired_before(day_ago).filter(|(end, _)| state.has_passed(*end, day_ago));
        for id in Vec::from_iter(expired.map(|(_, id)| id)) {
            self.state.remove_token(id);
        }
    }
}
