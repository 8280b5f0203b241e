//! Signs browsers in and out (docs/adr/0026).

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::later::Later;
use super::{Answer, Applying, invalid, not_found};
use crate::limits::{MAX_PAD_BYTES, MAX_SESSIONS_PER_TOKEN, SESSION_MILLIS};
use crate::{Authority, Digest, Fence, Release, Reply, Right, Timestamp, TokenId};

/// A browser that is signed in with a token, or a link that signs one in.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Session {
    pub token: TokenId,
    /// Random bytes. The browser has the token's secret XOR these, so neither side alone knows the secret.
    pub pad: Arc<[u8]>,
    /// The entry of the first sign-in. All sessions that descend from it end together.
    pub family: Fence,
    pub expires_at: Timestamp,
    /// Set for a link: until then it can be exchanged for a session, once.
    pub link_until: Option<Timestamp>,
}

impl Session {
    #[must_use]
    pub fn is_valid(&self, now: Timestamp) -> bool {
        now < self.expires_at && self.link_until.is_none_or(|until| now < until)
    }
}

/// Creates a session or a link for the token that asks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenSession {
    /// SHA-256 of what the browser has.
    pub key: Digest,
    pub pad: Vec<u8>,
    pub link_until: Option<Timestamp>,
    /// The session or link that this one descends from. A link is used up.
    pub from: Option<Digest>,
}

impl Later for OpenSession {
    fn since(&self) -> Release {
        Release::SECOND
    }

    fn authority(&self) -> Authority {
        Authority::Person(Right::Read)
    }

    fn apply(&self, applying: &mut Applying<'_>) -> Answer {
        let token = applying.by.ok_or_else(|| invalid("token", "a session needs one"))?;
        if self.pad.len() > MAX_PAD_BYTES {
            return Err(invalid("token", format!("longer than {MAX_PAD_BYTES} bytes")));
        }
        // The same command, sent again after its answer was lost.
        if applying.state.sessions.contains(&self.key) {
            return Ok(Reply::Done);
        }
        let (mut family, mut expires_at) = (applying.fence, applying.state.now.plus_millis(SESSION_MILLIS));
        if let Some(from) = &self.from {
            let parent = applying.own_session(from).ok_or_else(|| not_found("session of token", token))?;
            (family, expires_at) = (parent.family, parent.expires_at);
            if parent.link_until.is_some() {
                applying.state.sessions.remove(from);
            }
        }
        applying.make_room_for_session(token);
        let (pad, link_until) = (self.pad.as_slice().into(), self.link_until);
        applying.state.sessions.insert(self.key, Session { token, pad, family, expires_at, link_until });
        Ok(Reply::Done)
    }
}

/// Ends a session and all of its family.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CloseSession {
    pub key: Digest,
}

impl Later for CloseSession {
    fn since(&self) -> Release {
        Release::SECOND
    }

    fn authority(&self) -> Authority {
        Authority::Person(Right::Read)
    }

    fn apply(&self, applying: &mut Applying<'_>) -> Answer {
        if let Some(family) = applying.own_session(&self.key).map(|session| session.family) {
            applying.end_sessions(|session| session.family == family);
        }
        Ok(Reply::Done)
    }
}

impl Applying<'_> {
    fn own_session(&self, key: &Digest) -> Option<&Session> {
        let session = self.state.sessions.get(key)?;
        (Some(session.token) == self.by && session.is_valid(self.state.now)).then_some(session)
    }

    fn end_sessions(&mut self, ends: impl Fn(&Session) -> bool) {
        for (key, _) in self.state.sessions.clone().iter().filter(|(_, session)| ends(session)) {
            self.state.sessions.remove(key);
        }
    }

    /// Removes what has ended. At the token's limit its oldest link goes, too, or else its oldest session.
    fn make_room_for_session(&mut self, token: TokenId) {
        let (now, tokens) = (self.state.now, self.state.tokens.clone());
        self.end_sessions(|session| !session.is_valid(now) || !tokens.contains(&session.token));
        let own = || self.state.sessions.iter().filter(|(_, session)| session.token == token);
        let oldest = own().min_by_key(|(_, session)| (session.link_until.is_none(), session.expires_at));
        if let Some((&key, _)) = oldest.filter(|_| own().count() >= MAX_SESSIONS_PER_TOKEN) {
            self.state.sessions.remove(&key);
        }
    }
}
