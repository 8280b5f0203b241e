//! Publishes the issuer of the jobs' identity tokens, and rotates its key.

use job_context::contexts::identity_claims;

use crate::call::Call;
use crate::declaration::Operation as _;
use crate::dto::{IdentityView, KeySet, OpenIdConfiguration, RotateKey};
use crate::endpoint::endpoint;
use crate::problem::{Code, Problem};
use crate::request::Request;
use crate::services::Api;
pub use api_model::operations::identity::{
    GetIdentity, GetKeySet, GetOpenIdConfiguration, RotateIdentityKey,
};

/// Long enough for those who cache the keys to fetch them again.
const DEFAULT_DELAY_SECONDS: u32 = 3600;

fn issuer(api: &Api) -> Result<String, Problem> {
    let refused =
        |why| Problem::new(Code::NotFound, format!("this cluster issues no identity tokens: {why}"));
    api.queries(None).issuer_url(&api.issuer).map_err(refused)
}

endpoint!(GetOpenIdConfiguration => get_configuration, without_token);

async fn get_configuration(api: &Api, _: &mut Request) -> Result<OpenIdConfiguration, Problem> {
    let issuer = issuer(api)?;
    let only = |value: &str| vec![value.to_owned()];
    Ok(OpenIdConfiguration {
        jwks_uri: format!("{issuer}{}", GetKeySet {}.path_and_query()),
        issuer,
        response_types_supported: only("id_token"),
        subject_types_supported: only("public"),
        id_token_signing_alg_values_supported: only("RS256"),
        scopes_supported: only("openid"),
        claims_supported: identity_claims::names().map(str::to_owned).collect(),
    })
}

endpoint!(GetKeySet => get_key_set, without_token);

async fn get_key_set(api: &Api, _: &mut Request) -> Result<KeySet, Problem> {
    Ok(api.queries(None).identity_key_set())
}

endpoint!(GetIdentity => get_identity);

async fn get_identity(call: &Call<'_, GetIdentity>) -> Result<IdentityView, Problem> {
    Ok(call.queries().identity_view(issuer(call.api)?))
}

endpoint!(RotateIdentityKey => rotate_key);

async fn rotate_key(call: &mut Call<'_, RotateIdentityKey>) -> Result<IdentityView, Problem> {
    let RotateKey { delay_seconds, revoke } = call.body().await?;
    let issuer = issuer(call.api)?;
    call.api.check_can_seal()?;
    let key =
        call.api.issuer.new_key().await.map_err(|error| Problem::new(Code::Conflict, error.to_string()))?;
    let delay_seconds = delay_seconds.unwrap_or(DEFAULT_DELAY_SECONDS);
    call.commit(state_machine::RotateIdentityKey { key, delay_seconds, revokes: revoke }.into()).await?;
    Ok(call.queries().identity_view(issuer))
}
