//! Creates, lists and revokes API tokens. A secret is shown once, when its token is created.

use domain::{Command, TokenId};
use expansion::clock::now;
use raft_store::{Role, Ticket};

use crate::auth;
use crate::call::Call;
use crate::context::Context;
use crate::declaration::operation;
use crate::dto::{NewToken, TokenMade, TokenRevoked, TokenView};
use crate::page::Page;
use crate::problem::Problem;

/// Default lifetime of a join token, in seconds.
const JOIN_SECONDS: u64 = 3600;

operation! {
    /// List the tokens, without their secrets
    ListTokens: GET "/v1/tokens",
    access: Admin,
    tag: "tokens",
    answer: Page<TokenView> { 200 => "All tokens; `next` is null." },
    handler: list_tokens,
}

async fn list_tokens(call: &Call<'_, ListTokens>) -> Result<Page<TokenView>, Problem> {
    Ok(Page::complete(call.queries().token_views()))
}

operation! {
    /// Create a token
    ///
    /// A token with the right `join` gives no access to the API. It lets one node join the cluster: `troupe
    /// node --join TOKEN`.
    CreateToken: POST "/v1/tokens",
    access: Admin,
    tag: "tokens",
    body: NewToken,
    answer: TokenMade { 201 => "The token was created. Its secret is shown only in this answer." },
    handler: create_token,
}

async fn create_token(call: &mut Call<'_, CreateToken>) -> Result<TokenMade, Problem> {
    let wanted = call.body().await?;
    if wanted.expires_in_seconds == Some(0) {
        return Err(Problem::invalid("expires_in_seconds", "expected at least 1"));
    }
    // Names are shown in lists of tokens, which may be printed to a terminal.
    if wanted.name.contains(char::is_control) {
        return Err(Problem::invalid("name", "control characters are not allowed"));
    }
    let Some(right) = wanted.right.of_api() else { return create_join(call, wanted).await };
    let secret = format!("troupe_{}", hex::encode(rand::random::<[u8; 32]>()));
    let key = TokenId::from_parts(now(), rand::random());
    let command = Command::CreateToken {
        id: key,
        name: wanted.name,
        hash: auth::hash(&secret),
        right,
        expires_at: wanted.expires_in_seconds.map(|seconds| now().plus_millis(seconds.saturating_mul(1000))),
    };
    call.commit(command).await?;
    Ok(TokenMade { id: key.to_string(), token: secret })
}

/// Creates a token with which one node can join the cluster.
async fn create_join(call: &Context<'_>, wanted: NewToken) -> Result<TokenMade, Problem> {
    let seconds = wanted.expires_in_seconds.unwrap_or(JOIN_SECONDS);
    // A node that joins contacts one of these addresses. The leader comes first.
    let members = call.api.store.members().await;
    let addrs =
        members.into_iter().filter(|m| !m.leaving && m.role != Role::Admitted).map(|m| m.cluster_addr);
    let ticket = Ticket::new(rand::random(), call.api.identity.ca_fingerprint(), addrs);
    let key = TokenId::from_parts(now(), rand::random());
    let expires_at = now().plus_millis(seconds.saturating_mul(1000));
    let (name, hash) = (wanted.name, ticket.hash());
    call.commit(Command::CreateJoinToken { id: key, name, hash, expires_at }).await?;
    Ok(TokenMade { id: key.to_string(), token: ticket.to_string() })
}

operation! {
    /// Revoke a token and end the streams that it opened
    RevokeToken: DELETE "/v1/tokens/{token}" { token: String },
    access: Admin,
    tag: "tokens",
    answer: TokenRevoked { 200 => "The token no longer gives access." },
    errors: [NotFound, Conflict],
    handler: revoke_token,
}

async fn revoke_token(call: &Call<'_, RevokeToken>) -> Result<TokenRevoked, Problem> {
    let key: TokenId = call.request.id("token")?;
    call.commit(Command::RevokeToken { id: key }).await?;
    Ok(TokenRevoked { revoked: key.to_string() })
}
