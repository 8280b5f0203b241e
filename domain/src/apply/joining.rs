//! Creates join tokens, and admits nodes with them.

use super::members::was_removed;
use super::{Answer, Applying, invalid, not_found, wrong_state};
use crate::limits::{
    KEY_WINDOW_MILLIS, MAX_ADDRESS_BYTES, MAX_JOIN_TOKEN_MILLIS, MAX_JOIN_TOKENS, MAX_TOKEN_NAME_BYTES,
};
use crate::{Admission, JoinToken, JoinUse, NodeId, NodeName, Refusal, Reply, Timestamp, TokenId};

/// A node that wants to join.
pub(super) struct Joining<'a> {
    pub node: NodeId,
    pub name: &'a NodeName,
    pub cluster_addr: &'a str,
    pub request: [u8; 32],
}

impl Applying<'_> {
    pub(super) fn create_join_token(
        &mut self,
        id: TokenId,
        name: &str,
        hash: [u8; 32],
        expires_at: Timestamp,
    ) -> Answer {
        if name.is_empty() || name.len() > MAX_TOKEN_NAME_BYTES {
            return Err(invalid("name", format!("1 to {MAX_TOKEN_NAME_BYTES} bytes are allowed")));
        }
        let now = self.state.now;
        let lasts = expires_at.millis_since(now);
        if lasts == 0 || lasts > MAX_JOIN_TOKEN_MILLIS {
            let days = MAX_JOIN_TOKEN_MILLIS / 86_400_000;
            return Err(invalid("expires_in_seconds", format!("a join token lasts 1 second to {days} days")));
        }
        let tokens = &self.state.join_tokens;
        if tokens.contains(&id) || tokens.iter().any(|(_, token)| token.hash == hash) {
            return Err(Refusal::AlreadyDone { what: format!("making the join token {id}") });
        }
        self.forget_old_join_tokens();
        if self.state.join_tokens.len() >= MAX_JOIN_TOKENS {
            let why = format!("{MAX_JOIN_TOKENS} join tokens are there already; revoke some");
            return Err(invalid("join tokens", why));
        }
        let token = JoinToken { name: name.to_owned(), hash, created_at: now, expires_at, used: None };
        self.state.join_tokens.insert(id, token);
        Ok(Reply::Done)
    }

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

    /// Admits a node and uses up its token. Does both or neither.
    pub(super) fn join(&mut self, token_hash: [u8; 32], joining: &Joining<'_>) -> Answer {
        if joining.cluster_addr.is_empty() || joining.cluster_addr.len() > MAX_ADDRESS_BYTES {
            return Err(invalid("cluster.advertise", format!("1 to {MAX_ADDRESS_BYTES} bytes are allowed")));
        }
        let found = self.state.join_tokens.iter().find(|(_, token)| token.hash == token_hash);
        let (id, token) = found.ok_or_else(|| not_found("join token", "of this secret"))?;
        let id = *id;
        match &token.used {
            Some(used) if used.node == joining.node && used.request == joining.request => {
                return match self.state.admitted.get(&joining.node) {
                    Some(admission) if admission.name == *joining.name => Ok(Reply::Done),
                    _ => Err(self.why_not(joining).unwrap_or_else(|| already_used(id))),
                };
            }
            Some(_) => return Err(already_used(id)),
            None if token.expires_at <= self.state.now => {
                return Err(wrong_state(format!("join token {id}"), "expired", "joining with it"));
            }
            None => {}
        }
        if let Some(refusal) = self.why_not(joining) {
            return Err(refusal);
        }
        let at = self.state.now;
        let used = JoinUse { node: joining.node, request: joining.request, at };
        self.state.join_tokens.update(&id, |token| token.used = Some(used));
        let admission = Admission {
            name: joining.name.clone(),
            cluster_addr: joining.cluster_addr.to_owned(),
            request: joining.request,
            at,
        };
        self.state.admitted.insert(joining.node, admission);
        Ok(Reply::Done)
    }

    /// Why this id and this name cannot join. An id is never used again, and a name belongs to only one id.
    fn why_not(&self, joining: &Joining<'_>) -> Option<Refusal> {
        let Joining { node, name, .. } = *joining;
        if self.state.removed.contains(&node) {
            return Some(was_removed(node, "joining; an emptied data directory makes a new id"));
        }
        if self.state.member_name(node).is_some() {
            return Some(wrong_state(format!("node {node}"), "a member", "joining again"));
        }
        let owner = self.state.member_of_name(name)?;
        let (name, owner) = (name.to_string(), format!("node {owner}, which must be removed first"));
        Some(Refusal::NameTaken { what: "node name".to_owned(), name, owner })
    }
}

fn already_used(id: TokenId) -> Refusal {
    wrong_state(format!("join token {id}"), "used already", "joining with it again")
}
