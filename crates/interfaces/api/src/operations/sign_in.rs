//! Signs people in through a connection (docs/adr/0038). Only the pages call this, because it needs a browser.

use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cluster_state::Denial;
use domain::Digest;
use sign_in::Challenge;
use state_machine::RecordRefusedSignIn;

use super::{audit, sessions};
use crate::auth;
use crate::problem::{Code, IntoProblem as _, OrProblem as _, Problem, expect_done};
use crate::request::Request;
use crate::services::Api;
pub use api_model::tokens::login_code;

/// The first half of a sign-in.
pub struct Redirect {
    /// Where to send the browser.
    pub url: String,
    /// The browser must keep this secret in a cookie, and bring it back to [`finish`].
    pub challenge: String,
}

/// How the provider's answer has ended a try.
pub enum Finished {
    /// Holds the code of a new session.
    SignedIn(String),
    /// The provider has refused a scope that the sign-in can do without.
    Again(Redirect),
}

enum Unverified {
    Refused(Problem),
    /// Holds the challenge for the next try.
    TooManyScopes(Challenge),
}

impl From<Problem> for Unverified {
    fn from(problem: Problem) -> Self {
        Self::Refused(problem)
    }
}

pub async fn begin(api: &Api, connection: &str) -> Result<Redirect, Problem> {
    redirect(api, connection, Challenge::random()).await
}

async fn redirect(api: &Api, connection: &str, challenge: Challenge) -> Result<Redirect, Problem> {
    let server = api.connector.server(connection).await.or_problem()?;
    let url = server.provider().authorize_url(&challenge).await.or_problem()?;
    let json = serde_json::to_vec(&(connection, challenge)).map_err(Problem::internal)?;
    Ok(Redirect { url, challenge: URL_SAFE_NO_PAD.encode(json) })
}

/// Verifies the provider's answer in the request's query.
pub async fn finish(
    api: &Api,
    connection: &str,
    challenge: &str,
    request: &Request,
) -> Result<Finished, Problem> {
    let secret = auth::new_secret(api.ca_mark());
    let (command, claims) = match verify(api, connection, challenge, request, auth::hash(&secret)).await {
        Ok(verified) => verified,
        Err(Unverified::TooManyScopes(next)) => {
            return redirect(api, connection, next).await.map(Finished::Again);
        }
        Err(Unverified::Refused(problem)) => {
            let known = api.queries(None).connection(connection).map(|_| Arc::from(connection));
            record_refusal(api, known.unwrap_or_default(), request.address, &problem).await;
            return Err(problem);
        }
    };
    // The state machine checks this too, but outsiders must not fill the log.
    if api
        .queries(None)
        .connection(connection)
        .is_some_and(|one| !one.settings.admits(&command.profile.groups))
    {
        let name = command.profile.name.to_string();
        let refusal = Denial::NotAdmitted(connection.into()).to_string();
        let problem = Problem::new(Code::Forbidden, &refusal);
        let groups = &command.profile.groups;
        tracing::warn!(
            connection,
            name,
            ?groups,
            ?claims,
            "refused a sign-in, because none of its groups is listed"
        );
        let refusal = match (groups.is_empty(), claims.is_empty()) {
            (true, true) => refusal,
            (true, false) => format!("no groups came; the claims were {}", claims.join(", ")),
            (false, _) => format!("{refusal}; these came: {}", groups.join(", ")),
        };
        audit::record_sign_in(
            api,
            RecordRefusedSignIn { connection: command.connection, name, address: request.address, refusal },
        )
        .await;
        return Err(problem);
    }
    expect_done(api.store.propose(command.into()).await.or_problem()?.reply)?;
    api.store.linearizable().await.or_problem()?;
    let caller = api.authenticate_secret(&secret, request.address, "sign-in").await?;
    sessions::open(api, &caller, None, None).await.map(Finished::SignedIn)
}

async fn verify(
    api: &Api,
    connection: &str,
    challenge: &str,
    request: &Request,
    hash: Digest,
) -> Result<(state_machine::SignIn, Vec<String>), Unverified> {
    let parsed = URL_SAFE_NO_PAD.decode(challenge).ok().and_then(|json| serde_json::from_slice(&json).ok());
    // One provider's code must never be sent to another.
    let Some((_, challenge)): Option<(String, Challenge)> =
        parsed.filter(|(begun, _): &(String, _)| begun == connection)
    else {
        let why = "this browser did not begin the sign-in, or took too long; try again";
        return Err(Problem::new(Code::Forbidden, why).into());
    };
    api.check_can_seal()?;
    let server = api.connector.server(connection).await.or_problem()?;
    server.sign_in(&challenge, &request.query, hash, request.address).await.map_err(|error| match error {
        forge_sync::Error::Server(forge_api::Error::Rejected(why) | forge_api::Error::Forbidden(why)) => {
            Problem::new(Code::Forbidden, why).into()
        }
        forge_sync::Error::Server(forge_api::Error::ScopeRefused(why)) => match challenge.with_fewer_scopes()
        {
            Some(next) => Unverified::TooManyScopes(next),
            None => Problem::new(Code::Conflict, why).into(),
        },
        other => other.into_problem().into(),
    })
}

/// Writes a failed sign-in to the audit log. `connection` is empty for a sign-in with a token.
pub async fn record_refusal(api: &Api, connection: Arc<str>, address: Option<IpAddr>, problem: &Problem) {
    audit::record_sign_in(
        api,
        RecordRefusedSignIn { connection, name: String::new(), address, refusal: problem.detail.clone() },
    )
    .await;
}
