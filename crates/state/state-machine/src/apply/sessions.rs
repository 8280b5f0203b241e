//! Signs browsers in and out (docs/adr/0026).

use domain::limits::{MAX_PAD_BYTES, MAX_SESSIONS_PER_TOKEN, SESSION_MILLIS};
use domain::{
    Capability, Digest, Reply, Right, Session, Subject, Timestamp, Token, TokenId, invalid, not_found,
};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Creates a browser session or a sign-in link for the requesting token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenSession {
    /// SHA-256 of the browser's cookie, or of the link's code.
    pub key: Digest,
    pub pad: Vec<u8>,
    pub link_until: Option<Timestamp>,
    /// The key of the session or sign-in link from which the new session is derived. A link is consumed.
    pub from: Option<Digest>,
}

impl ApplyCommand for OpenSession {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Read, Subject::Own)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let token = context.token.ok_or_else(|| invalid("token", "a session needs one"))?;
        if self.pad.len() > MAX_PAD_BYTES {
            return Err(invalid("token", format!("longer than {MAX_PAD_BYTES} bytes")));
        }
        // Succeed, because this is a retry of the same command after a lost reply.
        if context.state.sessions.contains(&self.key) {
            return Ok(Reply::Done);
        }
        let mut family = context.fence;
        let mut expires_at = context.state.now.plus_millis(SESSION_MILLIS);
        if let Some(from) = &self.from {
            let parent = context.own_session(from).ok_or_else(|| not_found("session of token", token))?;
            family = parent.family;
            expires_at = parent.expires_at;
            if parent.link_until.is_some() {
                context.state.remove_session(from);
            }
        }
        context.evict_sessions(token);
        let pad = self.pad.as_slice().into();
        let link_until = self.link_until;
        context.state.insert_session(self.key, Session { token, pad, family, expires_at, link_until });
        Ok(Reply::Done)
    }
}

/// Closes a session, and all sessions and links that derive from the same sign-in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CloseSession {
    pub key: Digest,
}

impl ApplyCommand for CloseSession {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Read, Subject::Own)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Some(&Session { token, family, .. }) = context.own_session(&self.key) else {
            return Ok(Reply::Done);
        };
        context.end_sessions(token, |_, session| session.family == family);
        if context.state.tokens.get(&token).is_some_and(Token::is_sign_in) {
            context.state.remove_token(token);
        }
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    fn own_session(&self, key: &Digest) -> Option<&Session> {
        let session = self.state.sessions.get(key)?;
        (Some(session.token) == self.token && self.state.is_session_valid(session, self.state.now))
            .then_some(session)
    }

    fn end_sessions(
        &mut self,
        token: TokenId,
        ends: impl Fn(&cluster_state::ClusterState, &Session) -> bool,
    ) {
        let ended = self.state.sessions_of(token).filter(|(_, session)| ends(self.state, session));
        for key in Vec::from_iter(ended.map(|(key, _)| key)) {
            self.state.remove_session(&key);
        }
    }

    /// Removes the token's expired sessions. If the token is at its limit, also removes its oldest link or
    /// session.
    fn evict_sessions(&mut self, token: TokenId) {
        let now = self.state.now;
        self.end_sessions(token, |state, session| !state.is_session_valid(session, now));
        // Release 0.2 removes those of all tokens here, and all nodes must reach the same state.
        if !self.has(Capability::SessionsEndWithToken) {
            for (key, session) in self.state.sessions.clone().iter() {
                if !self.state.is_session_valid(session, now) || !self.state.tokens.contains(&session.token) {
                    self.state.remove_session(key);
                }
            }
        }
        let own = || self.state.sessions_of(token);
        let oldest = own().min_by_key(|(_, session)| (session.link_until.is_none(), session.expires_at));
        if let Some((key, _)) = oldest.filter(|_| own().count() >= MAX_SESSIONS_PER_TOKEN) {
            self.state.remove_session(&key);
        }
    }
}
