//! Creates and finds the sessions of browsers, and one-time links that start one (docs/adr/0026).
//!
//! Must not depend on cookies or pages.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use domain::{CloseSession, ClusterState, Digest, OpenSession, Reply, Right, Session, Timestamp};
use warp::http::StatusCode;

use super::auth::{self, Caller};
use super::dto::SignInLink;
use super::{Answer, Api, Code, Problem, json, now, unexpected};

/// How long a link from the API can be used: one hour.
const LINK_MILLIS: u64 = 3600 * 1000;

/// A valid session or link.
pub(crate) struct Found {
    pub(crate) key: Digest,
    pub(crate) session: Session,
    pub(crate) caller: Caller,
}

fn xor(bytes: &[u8], pad: &[u8]) -> Vec<u8> {
    bytes.iter().zip(pad).map(|(byte, pad)| byte ^ pad).collect()
}

/// Finds the session or link for the code that a browser has sent.
pub(crate) fn find(state: &ClusterState, code: &str) -> Option<Found> {
    let key = auth::hash(code);
    let session = state.sessions.get(&key).filter(|session| session.is_valid(now()))?.clone();
    let secret = String::from_utf8(xor(&URL_SAFE_NO_PAD.decode(code).ok()?, &session.pad)).ok()?;
    let caller = auth::check_secret(state, &secret, Right::Read, "session", now()).ok()?;
    Some(Found { key, session, caller })
}

/// Creates a session, or a link if `link_until` is set. Returns the code for the browser.
pub(crate) async fn open(
    api: &Api,
    caller: &Caller,
    link_until: Option<Timestamp>,
    from: Option<Digest>,
) -> Result<String, Problem> {
    let secret = caller.bearer.secret().as_bytes();
    let pad: Vec<u8> = secret.iter().map(|_| rand::random()).collect();
    let code = URL_SAFE_NO_PAD.encode(xor(secret, &pad));
    let command = OpenSession { key: auth::hash(&code), pad, link_until, from };
    let mut reply = api.change(caller, command.clone().into()).await;
    // Browsers move to another node just when a leader has died, and cannot use their link a second time.
    if reply.as_ref().is_err_and(|problem| problem.code == Code::OutcomeUnknown) {
        reply = api.change(caller, command.into()).await;
    }
    done(reply?).map(|()| code)
}

pub(crate) async fn close(api: &Api, caller: &Caller, key: Digest) -> Result<(), Problem> {
    done(api.change(caller, CloseSession { key }.into()).await?)
}

fn done(reply: Reply) -> Result<(), Problem> {
    match reply {
        Reply::Done => Ok(()),
        other => Err(unexpected(other)),
    }
}

pub(super) async fn create_link(api: &Api, caller: &Caller) -> Answer {
    link(api, caller, now().plus_millis(LINK_MILLIS), None).await
}

pub(crate) async fn link(api: &Api, caller: &Caller, until: Timestamp, from: Option<Digest>) -> Answer {
    let code = open(api, caller, Some(until), from).await?;
    json(StatusCode::CREATED, &SignInLink { path: format!("/sign-in/{code}"), expires_at: until.0 })
}
