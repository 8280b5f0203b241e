//! Creates, lists and revokes API tokens. A secret is shown once, when its token is created.

use std::sync::Arc;

use clock::now;
use domain::{DEFAULT_POOL, Grant, TokenId, WorkerGrant};
use raft_store::{JoinTicket, Role};
use state_machine::{Command, CreateWorkerToken};

use crate::auth;
use crate::call::Call;
use crate::context::Context;
use crate::dto::{CreatedToken, NewToken, TokenRevoked, TokenRight, TokenView};
use crate::endpoint::endpoint;
use crate::page::Page;
use crate::problem::Problem;
pub use api_model::operations::tokens::{CreateToken, ListTokens, RevokeToken};

/// Default lifetime of a join token.
const JOIN_TOKEN_SECONDS: u64 = 3600;
const REUSABLE_TOKEN_SECONDS: u64 = 365 * 24 * 3600;

endpoint!(ListTokens => list_tokens);

async fn list_tokens(call: &Call<'_, ListTokens>) -> Result<Page<TokenView>, Problem> {
    Ok(Page::complete(call.queries().token_views()))
}

endpoint!(CreateToken => create_token);

async fn create_token(call: &mut Call<'_, CreateToken>) -> Result<CreatedToken, Problem> {
    let input: NewToken = call.body().await?;
    if input.right.api_right().is_none() {
        return create_join(call, input).await;
    }
    let (command, created) = new_api_token(call, input)?;
    call.commit(command.into()).await?;
    Ok(created)
}

pub(crate) fn check(input: &NewToken) -> Result<(), Problem> {
    if input.expires_in_seconds == Some(0) {
        return Err(Problem::invalid("expires_in_seconds", "expected at least 1"));
    }
    if input.right != TokenRight::Worker && (input.pool.is_some() || input.reusable) {
        return Err(Problem::invalid(
            "right",
            "only a token with the right worker has a pool, or is reusable",
        ));
    }
    // Names are shown in lists of tokens, which may be printed to a terminal.
    if input.name.contains(char::is_control) {
        return Err(Problem::invalid("name", "control characters are not allowed"));
    }
    Ok(())
}

/// A form that is sent twice has the same idempotency key. It gets the same id, which the cluster refuses.
fn new_id(call: &Context<'_>) -> Result<TokenId, Problem> {
    let key = call.request.idempotency_key(call.caller.token)?;
    if key.is_empty() {
        return Ok(TokenId::from_parts(now(), rand::random()));
    }

    let id = TokenId(auth::hash(&key).into_iter().fold(0, |id, byte| id << 8 | u128::from(byte)));
    if call.queries().has_token(id) {
        let why = "this request has already made a token, whose secret is shown only once; \
                   if you have lost it, revoke that token and make a new one";
        return Err(Problem::new(crate::Code::Conflict, why));
    }
    Ok(id)
}

/// Generates a secret. Returns the command that stores its token, and the answer for when that has succeeded.
pub(super) fn new_api_token(
    call: &Context<'_>,
    input: NewToken,
) -> Result<(state_machine::CreateToken, CreatedToken), Problem> {
    check(&input)?;
    let right =
        input.right.api_right().ok_or_else(|| Problem::invalid("right", "expected read, submit or admin"))?;
    let is_limited = input.repos.is_some() || input.ad_hoc;
    let repos = input.repos.unwrap_or_default();
    let warnings = call.queries().unmatched_patterns(&repos);
    let id = new_id(call)?;
    let secret = auth::new_secret(call.api.ca_mark());
    let command = state_machine::CreateToken {
        id,
        name: input.name,
        hash: auth::hash(&secret),
        right,
        expires_at: input.expires_in_seconds.map(|seconds| now().plus_millis(seconds.saturating_mul(1000))),
        grant: is_limited.then(|| Arc::new(Grant { repos, ad_hoc: input.ad_hoc })).into(),
    };
    Ok((command, CreatedToken { id: id.to_string(), token: secret, warnings }))
}

/// Creates a token that lets one node join the cluster.
async fn create_join(call: &Context<'_>, input: NewToken) -> Result<CreatedToken, Problem> {
    check(&input)?;
    if input.repos.is_some() || input.ad_hoc {
        return Err(Problem::invalid(
            "repos",
            "a join token cannot be limited to repositories or ad hoc jobs",
        ));
    }
    let seconds = input.expires_in_seconds.unwrap_or(if input.reusable {
        REUSABLE_TOKEN_SECONDS
    } else {
        JOIN_TOKEN_SECONDS
    });
    // A node that joins contacts one of these addresses. The leader comes first.
    let members = call.api.store.members().await;
    let addrs =
        members.into_iter().filter(|m| !m.leaving && m.role != Role::Admitted).map(|m| m.cluster_addr);
    let ticket = JoinTicket::new(rand::random(), call.api.identity.ca_fingerprint(), addrs);
    let id = new_id(call)?;
    let expires_at = now().plus_millis(seconds.saturating_mul(1000));
    let name = input.name;
    let hash = ticket.hash();
    let token = state_machine::CreateJoinToken { id, name, hash, expires_at };
    let grant = WorkerGrant {
        pool: input.pool.unwrap_or_else(|| DEFAULT_POOL.to_owned()),
        is_reusable: input.reusable,
    };
    let is_new_pool = grant.pool != DEFAULT_POOL && !call.queries().has_pool(&grant.pool);
    let warning = is_new_pool.then(|| {
        format!(
            "the pool {} has neither nodes nor settings yet; `troupe pool list` shows the others",
            grant.pool
        )
    });
    let (command, ticket) = match input.right {
        TokenRight::Worker => (CreateWorkerToken { token, grant }.into(), ticket.for_workers()),
        _ => (token.into(), ticket),
    };
    call.commit(command).await?;
    Ok(CreatedToken { id: id.to_string(), token: ticket.to_string(), warnings: Vec::from_iter(warning) })
}

endpoint!(RevokeToken => revoke_token);

async fn revoke_token(call: &Call<'_, RevokeToken>) -> Result<TokenRevoked, Problem> {
    let id: TokenId = call.request.path_param("token")?;
    call.commit(Command::from(state_machine::RevokeToken { id })).await?;
    Ok(revoked(call, id))
}

pub(super) fn revoked(call: &Context<'_>, id: TokenId) -> TokenRevoked {
    TokenRevoked { revoked: id.to_string(), stopped_schedules: call.queries().schedules_of_token(id) }
}
