//! Tickets, which open one artifact for a while without a cookie (docs/adr/0094).

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use domain::{AttemptId, Session, Timestamp};
use forge_sync::Renewal;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

use crate::auth::Caller;
use crate::operations::sessions::SignedIn;
use crate::problem::{Code, OrProblem as _, Problem};
use crate::query::Queries;
use crate::services::Api;

const LIFETIME_MILLIS: u64 = 3600 * 1000;
const SESSION_PREFIX_BYTES: usize = 12;

pub struct Ticket {
    pub attempt: AttemptId,
    pub artifact: String,
    expires_at: Timestamp,
    /// The start of the key under which the state has the session. Empty for a reader who has not signed in.
    session_prefix: Vec<u8>,
    signature: Vec<u8>,
}

impl Ticket {
    /// The ticket allows no more than the session does when the ticket is used.
    #[must_use]
    pub fn issue(signed_in: Option<&SignedIn>, attempt: AttemptId, artifact: &str, now: Timestamp) -> Self {
        let mut ticket = Self {
            attempt,
            artifact: artifact.to_owned(),
            expires_at: now.plus_millis(LIFETIME_MILLIS),
            session_prefix: signed_in
                .map(|found| found.key[..SESSION_PREFIX_BYTES].to_vec())
                .unwrap_or_default(),
            signature: Vec::new(),
        };
        if let Some(mac) = signed_in.and_then(|found| ticket.mac(&found.session)) {
            ticket.signature = mac.finalize().into_bytes().to_vec();
        }
        ticket
    }

    /// Returns the ticket as one segment of a path.
    #[must_use]
    pub fn encode(&self) -> String {
        format!("{}~{}", URL_SAFE_NO_PAD.encode(self.claims()), URL_SAFE_NO_PAD.encode(&self.signature))
    }

    /// Checks only the form. [`Self::redeem`] checks the rest.
    #[must_use]
    pub fn decode(segment: &str) -> Option<Self> {
        let (claims, signature) = segment.split_once('~')?;
        let claims = String::from_utf8(URL_SAFE_NO_PAD.decode(claims).ok()?).ok()?;
        let mut fields = claims.splitn(4, ' ');
        Some(Self {
            attempt: fields.next()?.parse().ok()?,
            expires_at: Timestamp(fields.next()?.parse().ok()?),
            session_prefix: hex::decode(fields.next()?).ok()?,
            artifact: fields.next()?.to_owned(),
            signature: URL_SAFE_NO_PAD.decode(signature).ok()?,
        })
    }

    /// Returns the state as the ticket's reader sees it. None if the ticket has expired or is forged, or if its session
    /// has ended.
    pub async fn redeem(&self, api: &Api) -> Result<Option<Queries>, Problem> {
        api.check_tokens_are_current()?;
        if self.expires_at <= clock::now() {
            return Ok(None);
        }
        if self.session_prefix.is_empty() {
            return Ok(Some(api.queries(Some(&Caller::anonymous()))));
        }
        // Another node may have created the session a moment ago.
        if api.queries(None).session_by_prefix(&self.session_prefix).is_none() {
            api.store.linearizable().await.or_problem()?;
        }
        let queries = api.queries(None);
        let session = queries.session_by_prefix(&self.session_prefix);
        let Some(session) = session.filter(|session| self.is_signed_by(session)) else { return Ok(None) };
        if let Some(person) = queries.person_of_session(session)
            && let Renewal::Failed(why) = api.connector.renew_if_due(person, api.http.role_renewal()).await
        {
            return Err(Problem::new(Code::Unavailable, format!("cannot confirm your roles: {why}")));
        }
        Ok(Some(api.queries(None).for_session(session)))
    }

    fn claims(&self) -> String {
        let Self { attempt, expires_at, session_prefix, artifact, .. } = self;
        format!("{attempt} {} {} {artifact}", expires_at.0, hex::encode(session_prefix))
    }

    /// The session's pad is random, every peer has it, and no answer contains it.
    fn mac(&self, session: &Session) -> Option<Hmac<Sha256>> {
        Some(Hmac::<Sha256>::new_from_slice(&session.pad).ok()?.chain_update(self.claims()))
    }

    fn is_signed_by(&self, session: &Session) -> bool {
        self.mac(session).is_some_and(|mac| mac.verify_slice(&self.signature).is_ok())
    }
}
