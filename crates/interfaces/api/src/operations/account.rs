//! Tells callers who they are, and lets people manage their own tokens.

use domain::TokenId;
use state_machine::CreateOwnToken as Create;

use super::tokens;
use crate::auth;
use crate::call::Call;
use crate::dto::{CreatedToken, MeView, NewOwnToken, NewToken, TokenRevoked, TokenView};
use crate::endpoint::endpoint;
use crate::page::Page;
use crate::problem::{Code, Problem};
pub use api_model::operations::account::{CreateOwnToken, GetMe, ListOwnTokens, RevokeOwnToken};

/// Default lifetime of a person's token: 90 days.
const DEFAULT_SECONDS: u64 = 90 * 24 * 3600;

endpoint!(GetMe => get_me);

async fn get_me(call: &Call<'_, GetMe>) -> Result<MeView, Problem> {
    call.queries().me_view().ok_or_else(|| Problem::new(Code::Unauthorized, "the token was revoked"))
}

endpoint!(ListOwnTokens => list_own_tokens);

async fn list_own_tokens(call: &Call<'_, ListOwnTokens>) -> Result<Page<TokenView>, Problem> {
    Ok(Page::complete(call.queries().own_token_views(call.person()?)))
}

endpoint!(CreateOwnToken => create_own_token);

async fn create_own_token(call: &mut Call<'_, CreateOwnToken>) -> Result<CreatedToken, Problem> {
    let person = call.person()?;
    let NewOwnToken { name, right, expires_in_seconds, repos, ad_hoc, secret_sha256 } = call.body().await?;
    let input = NewToken {
        pool: None,
        reusable: false,
        name,
        right,
        expires_in_seconds: expires_in_seconds.or(Some(DEFAULT_SECONDS)),
        repos,
        ad_hoc,
    };
    let (mut command, mut created) = tokens::new_api_token(call, input)?;
    command.id = command.id.for_person(person);
    created.id = command.id.to_string();
    let own = call.queries().me_view().map(|me| me.token).filter(|token| !token.is_browser);
    if let Some(end) = own.and_then(|token| token.expires_at).filter(|_| expires_in_seconds.is_none()) {
        command.expires_at = command.expires_at.min(Some(domain::Timestamp(end)));
    }
    if let Some(text) = secret_sha256 {
        hex::decode_to_slice(text, &mut command.hash)
            .map_err(|_| Problem::invalid("secret_sha256", "expected 64 hexadecimal digits"))?;
        if command.hash == auth::hash("") {
            return Err(Problem::invalid("secret_sha256", "the secret must not be empty"));
        }
        created.token.clear();
    }
    call.commit(Create(command).into()).await?;
    Ok(created)
}

endpoint!(RevokeOwnToken => revoke_own_token);

async fn revoke_own_token(call: &Call<'_, RevokeOwnToken>) -> Result<TokenRevoked, Problem> {
    call.person()?;
    let id: TokenId = call.request.path_param("token")?;
    call.commit(state_machine::RevokeOwnToken { id }.into()).await?;
    Ok(super::tokens::revoked(call, id))
}
