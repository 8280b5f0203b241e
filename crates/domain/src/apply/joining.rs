//! Creates join tokens, and admits nodes with them.

use serde::{Deserialize, Serialize};

use super::members::removed_node_refusal;
use super::{ApplyCommand, ApplyContext, ApplyResult, invalid, not_found, wrong_state};
use crate::limits::{
    KEY_WINDOW_MILLIS, MAX_ADDRESS_BYTES, MAX_JOIN_TOKEN_MILLIS, MAX_JOIN_TOKENS, MAX_TOKEN_NAME_BYTES,
};
use crate::{
    Admission, Authority, JoinToken, JoinUse, NodeId, NodeName, Refusal, Reply, Right, Subject, Timestamp,
    TokenId,
};

/// Creates a token that lets one node join, once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateJoinToken {
    pub id: TokenId,
    /// What the token is for.
    pub name: String,
    /// SHA-256 of the token's secret.
    pub hash: [u8; 32],
    /// At most [`crate::limits::MAX_JOIN_TOKEN_MILLIS`] from now.
    pub expires_at: Timestamp,
}

impl ApplyCommand for CreateJoinToken {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { id, ref name, hash, expires_at } = *self;
        if name.is_empty() || name.len() > MAX_TOKEN_NAME_BYTES {
            return Err(invalid("name", format!("1 to {MAX_TOKEN_NAME_BYTES} bytes are allowed")));
        }
        let now = context.state.now;
        let lasts = expires_at.millis_since(now);
        if lasts == 0 || lasts > MAX_JOIN_TOKEN_MILLIS {
            let days = MAX_JOIN_TOKEN_MILLIS / 86_400_000;
            return Err(invalid("expires_in_seconds", format!("a join token lasts 1 second to {days} days")));
        }
        let tokens = &context.state.join_tokens;
        if tokens.contains(&id) || tokens.iter().any(|(_, token)| token.hash == hash) {
            return Err(Refusal::AlreadyDone { what: format!("making the join token {id}") });
        }
        context.forget_old_join_tokens();
        if context.state.join_tokens.len() >= MAX_JOIN_TOKENS {
            let why = format!("{MAX_JOIN_TOKENS} join tokens are there already; revoke some");
            return Err(invalid("join tokens", why));
        }
        let token = JoinToken { name: name.to_owned(), hash, created_at: now, expires_at, used: None };
        context.state.join_tokens.insert(id, token);
        Ok(Reply::Done)
    }
}

/// Admits a node, and uses up its join token. Repeating the same request gives the same answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Join {
    /// SHA-256 of the token's secret.
    pub token_hash: [u8; 32],
    /// The joining node's id. Must not belong to a current or removed member.
    pub node: NodeId,
    /// Must not belong to another node.
    pub name: NodeName,
    /// Address of the cluster port, `host:port`.
    pub cluster_addr: String,
    /// SHA-256 of the node's certificate request.
    pub request: [u8; 32],
}

impl ApplyCommand for Join {
    fn authority(&self) -> Authority {
        Authority::JoinToken(self.token_hash)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if self.cluster_addr.is_empty() || self.cluster_addr.len() > MAX_ADDRESS_BYTES {
            return Err(invalid("cluster.advertise", format!("1 to {MAX_ADDRESS_BYTES} bytes are allowed")));
        }
        let found = context.state.join_tokens.iter().find(|(_, token)| token.hash == self.token_hash);
        let (id, token) = found.ok_or_else(|| not_found("join token", "of this secret"))?;
        let id = *id;
        match &token.used {
            Some(used) if used.node == self.node && used.request == self.request => {
                return match context.state.admitted.get(&self.node) {
                    Some(admission) if admission.name == self.name => Ok(Reply::Done),
                    _ => Err(context.join_refusal(self).unwrap_or_else(|| already_used(id))),
                };
            }
            Some(_) => return Err(already_used(id)),
            None if token.expires_at <= context.state.now => {
                return Err(wrong_state(format!("join token {id}"), "expired", "joining with it"));
            }
            None => {}
        }
        if let Some(refusal) = context.join_refusal(self) {
            return Err(refusal);
        }
        let at = context.state.now;
        let used = JoinUse { node: self.node, request: self.request, at };
        context.state.join_tokens.update(&id, |token| token.used = Some(used));
        let admission = Admission {
            name: self.name.clone(),
            cluster_addr: self.cluster_addr.to_owned(),
            request: self.request,
            at,
        };
        context.state.admitted.insert(self.node, admission);
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Removes tokens that expired more than a day ago.
    fn forget_old_join_tokens(&mut self) {
        let now = self.state.now;
        let old = |token: &JoinToken| token.expires_at.plus_millis(KEY_WINDOW_MILLIS) <= now;
        let gone: Vec<_> =
            self.state.join_tokens.iter().filter(|(_, token)| old(token)).map(|(id, _)| *id).collect();
        for id in gone {
            self.state.join_tokens.remove(&id);
        }
    }

    /// Returns a refusal if the node's id was ever used before, or its name belongs to another member.
    fn join_refusal(&self, joining: &Join) -> Option<Refusal> {
        let Join { node, ref name, .. } = *joining;
        if self.state.removed.contains(&node) {
            return Some(removed_node_refusal(node, "joining; an emptied data directory makes a new id"));
        }
        if self.state.member_name(node).is_some() {
            return Some(wrong_state(format!("node {node}"), "a member", "joining again"));
        }
        let owner = self.state.find_member(name)?;
        let (name, owner) = (name.to_string(), format!("node {owner}, which must be removed first"));
        Some(Refusal::NameTaken { what: "node name".to_owned(), name, owner })
    }
}

fn already_used(id: TokenId) -> Refusal {
    wrong_state(format!("join token {id}"), "used already", "joining with it again")
}
