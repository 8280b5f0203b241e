//! Creates and looks up browser sessions and one-time sign-in links (docs/adr/0026).

use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clock::now;
use domain::{Digest, Session, Timestamp};
use state_machine::{CloseSession, OpenSession};

use crate::auth;
use crate::auth::Caller;
use crate::call::Call;
use crate::dto::SignInLink;
use crate::endpoint::endpoint;
use crate::problem::{Code, OrProblem as _, Problem, expect_done};
use crate::services::Api;
pub use api_model::operations::sessions::CreateSignInLink;

/// How long a sign-in link from the API stays valid: one hour.
const LINK_LIFETIME_MILLIS: u64 = 3600 * 1000;

/// A valid session or sign-in link, with the token that it belongs to.
pub struct SignedIn {
    pub key: Digest,
    pub session: Session,
    pub caller: Caller,
}

fn xor(bytes: &[u8], pad: &[u8]) -> Vec<u8> {
    bytes.iter().zip(pad).map(|(byte, pad)| byte ^ pad).collect()
}

/// Finds the session or sign-in link for the code that a browser has sent.
pub async fn find(api: &Api, code: &str, address: Option<IpAddr>) -> Result<Option<SignedIn>, Problem> {
    let key = auth::hash(code);
    // Another node may have created the session a moment ago.
    if !api.queries(None).has_session(&key) {
        api.store.linearizable().await.or_problem()?;
    }
    let session = api.queries(None).valid_session(&key).cloned();
    let secret =
        |session: &Session| String::from_utf8(xor(&URL_SAFE_NO_PAD.decode(code).ok()?, &session.pad)).ok();
    let Some((secret, session)) = session.and_then(|session| Some((secret(&session)?, session))) else {
        return Ok(None);
    };
    match api.authenticate_secret(&secret, address, "session").await {
        Err(problem) if problem.code == Code::Unauthorized => Ok(None),
        caller => Ok(Some(SignedIn { key, session, caller: caller? })),
    }
}

/// Creates a session, or a sign-in link if `link_until` is set. Returns the code for the browser.
pub async fn open(
    api: &Api,
    caller: &Caller,
    link_until: Option<Timestamp>,
    from: Option<Digest>,
) -> Result<String, Problem> {
    let secret = caller.bearer.secret().as_bytes();
    let pad: Vec<u8> = secret.iter().map(|_| rand::random()).collect();
    let code = URL_SAFE_NO_PAD.encode(xor(secret, &pad));
    let command = OpenSession { key: auth::hash(&code), pad, link_until, from };
    let mut reply = api.propose_and_apply(caller, command.clone().into()).await;
    // Retry once if the outcome is unknown. Browsers switch nodes just after a leader fails, and cannot retry
    // themselves because a sign-in link works only once.
    if reply.as_ref().is_err_and(|problem| problem.code == Code::OutcomeUnknown) {
        reply = api.propose_and_apply(caller, command.into()).await;
    }
    expect_done(reply?).map(|()| code)
}

pub async fn close(api: &Api, caller: &Caller, key: Digest) -> Result<(), Problem> {
    expect_done(api.propose_and_apply(caller, CloseSession { key }.into()).await?)
}

endpoint!(CreateSignInLink => create_sign_in_link);

async fn create_sign_in_link(call: &Call<'_, CreateSignInLink>) -> Result<SignInLink, Problem> {
    link(call.api, call.caller, now().plus_millis(LINK_LIFETIME_MILLIS), None).await
}

pub async fn link(
    api: &Api,
    caller: &Caller,
    until: Timestamp,
    from: Option<Digest>,
) -> Result<SignInLink, Problem> {
    let code = open(api, caller, Some(until), from).await?;
    let path = format!("/sign-in/{code}");
    Ok(SignInLink { url: format!("{}{path}", api.connector.encrypted_url()), path, expires_at: until.0 })
}
