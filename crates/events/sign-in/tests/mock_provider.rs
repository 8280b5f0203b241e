//! OpenID Connect, with a provider that misbehaves on request.

use std::time::UNIX_EPOCH;

use fixtures::Result;
use fixtures::identity_provider::{CLIENT_ID, Fault, IdentityProvider, Settings};
use forge_api::{Error, ForgeClient};
use serde_json::{Value, json};
use sign_in::{Challenge, Credentials, Provider};

use super::{TIMEOUT, ada, assert_fails, browse, provider, sign_in};

const ADA: &str = "id-of-ada";

fn start(settings: Settings) -> Result<(IdentityProvider, ForgeClient)> {
    let server = IdentityProvider::start_with(settings)?;
    server.sign_in_as(ADA, "ada", &["builders"]);
    Ok((server, ForgeClient::new(TIMEOUT)?))
}

fn now() -> Result<u64> {
    Ok(UNIX_EPOCH.elapsed()?.as_secs())
}

/// Returns the credentials as if their ID token had come five minutes earlier.
fn aged(credentials: &Credentials) -> Result<Credentials> {
    let mut stored = serde_json::to_value(credentials)?;
    stored["id_token"]["received_at_seconds"] = json!(now()? - 300);
    Ok(serde_json::from_value(stored)?)
}

#[tokio::test]
async fn person_is_renewed_until_removed() -> Result {
    for (client_authentication, groups_in_id_token) in
        [("client_secret_basic", true), ("client_secret_post", false)]
    {
        let (server, client) =
            start(Settings { client_authentication, groups_in_id_token, ..Settings::default() })?;
        let provider = provider(&client, &server.url);
        provider.check().await?;
        let (identity, first) = sign_in(&provider).await??;
        assert!(identity.claims.contains(&"sub".to_owned()));
        assert_eq!(sign_in::Identity { claims: Vec::new(), ..identity }, ada(&["builders"]));
        assert!(!first.needs_refresh(now()? + 3000) && first.needs_refresh(now()? + 3550));
        assert!(!format!("{first:?}").contains("provider-"));

        let second = provider.refresh(&first).await?;
        assert_fails(provider.refresh(&first).await, Error::Rejected, "invalid_grant");
        for groups in [&["admins"][..], &[]] {
            server.set_groups(ADA, groups)?;
            assert_eq!(provider.identity(&aged(&second)?, ADA).await?, Some(ada(groups)));
        }
        assert_fails(provider.identity(&second, "id-of-bob").await, Error::Rejected, "another subject");

        server.remove_user(ADA);
        assert_fails(provider.identity(&second, ADA).await, Error::Rejected, "revoked");
        assert_fails(provider.refresh(&second).await, Error::Rejected, "revoked");
        assert_fails(sign_in(&provider).await?, Error::Forbidden, "access_denied");
    }
    Ok(())
}

#[tokio::test]
async fn groups_only_in_id_tokens_are_renewed_by_a_refresh() -> Result {
    for has_userinfo in [true, false] {
        let (server, client) =
            start(Settings { has_userinfo, groups_in_userinfo: false, ..Settings::default() })?;
        let provider = provider(&client, &server.url);
        let (_, mut credentials) = sign_in(&provider).await??;
        for groups in [&["admins"][..], &[], &["builders"]] {
            server.set_groups(ADA, groups)?;
            let old = aged(&credentials)?;
            assert_eq!(provider.identity(&old, ADA).await?, None);
            assert!(old.needs_refresh(now()?));
            credentials = provider.refresh(&old).await?;
            assert!(!credentials.needs_refresh(now()?));
            assert_eq!(provider.identity(&credentials, ADA).await?, Some(ada(groups)));
        }

        // Neither fault may cost the refresh token.
        server.set_fault(Some(Fault::Answer("/keys", 502, String::new())));
        assert_fails(provider.refresh(&credentials).await, Error::unavailable, "502");
        server.set_fault(Some(Fault::OtherKey));
        let credentials = provider.refresh(&aged(&credentials)?).await?;
        assert_eq!(provider.identity(&credentials, ADA).await?, None);

        server.set_fault(Some(Fault::Claim("sub", json!("id-of-bob"))));
        let credentials = provider.refresh(&credentials).await?;
        assert_fails(provider.identity(&credentials, ADA).await, Error::Rejected, "another subject");
    }
    Ok(())
}

#[tokio::test]
async fn groups_that_entra_leaves_out_come_from_graph() -> Result {
    let (server, client) =
        start(Settings { groups_in_id_token: false, groups_in_userinfo: false, ..Settings::default() })?;
    server.set_groups(ADA, &["admins", "builders"])?;
    server.set_fault(Some(Fault::Claim("_claim_names", json!({ "groups": "src1" }))));
    let (identity, _) = sign_in(&provider(&client, &server.url)).await??;
    assert_eq!(identity.groups, ada(&["admins", "builders"]).groups);
    Ok(())
}

#[tokio::test]
async fn forged_answers_are_refused_with_their_cause() -> Result {
    let (server, client) = start(Settings::default())?;
    let provider = provider(&client, &server.url);
    let faults = [
        (Fault::CallbackParameter("state", Some("other")), "the state"),
        (Fault::CallbackParameter("state", None), "the state"),
        (Fault::CallbackParameter("iss", Some("https://other.example")), "another issuer"),
        (Fault::CallbackParameter("iss", None), "no issuer"),
        (Fault::CallbackParameter("code", Some("other")), "invalid_grant"),
        (Fault::Claim("nonce", json!("other")), "nonce"),
        (Fault::Claim("nonce", Value::Null), "nonce"),
        (Fault::Claim("aud", json!("other")), "another audience"),
        (Fault::Claim("aud", Value::Null), "claim aud"),
        (Fault::Claim("aud", json!([CLIENT_ID, "other"])), "another party"),
        (Fault::Claim("azp", json!("other")), "another party"),
        (Fault::Claim("iss", json!(format!("{}/", server.url))), "another issuer"),
        (Fault::Claim("iss", json!([server.url, "other"])), "another issuer"),
        (Fault::Claim("iss", Value::Null), "claim iss"),
        (Fault::Claim("exp", json!(now()? - 90)), "expired"),
        (Fault::Claim("exp", json!("never")), "claim exp"),
        (Fault::Claim("sub", json!("id-of-bob")), "another subject"),
        (Fault::Unsigned, "algorithm none"),
        (Fault::HmacWithClientSecret, "algorithm HS256"),
        (Fault::HmacWithPublicKey, "algorithm HS256"),
        (Fault::OtherKey, "signature"),
    ];
    for (fault, cause) in faults {
        server.set_fault(Some(fault));
        assert_fails(sign_in(&provider).await?, Error::Rejected, cause);
    }
    for harmless in [Fault::Claim("exp", json!(now()? - 10)), Fault::Claim("aud", json!([CLIENT_ID]))] {
        server.set_fault(Some(harmless));
        sign_in(&provider).await??;
    }
    Ok(())
}

#[tokio::test]
async fn sign_in_does_without_optional_scopes_and_the_check_names_a_needed_one() -> Result {
    let (server, client) = start(Settings::default())?;
    let provider = provider(&client, &server.url);

    for (scope, tries) in [("groups", Some(2)), ("offline_access", Some(3)), ("profile", None)] {
        server.set_fault(Some(Fault::ScopeOfOtherClient(scope)));
        let mut succeeded = None;
        for challenge in std::iter::successors(Some(Challenge::random()), Challenge::with_fewer_scopes) {
            match provider.finish(&challenge, &browse(&provider, &challenge).await?).await {
                Err(Error::ScopeRefused(_)) => continue,
                other => succeeded = other.map(|_| Some(challenge.refusals + 1))?,
            }
            break;
        }

        assert_eq!(succeeded, tries, "{scope}");
        assert_eq!(provider.check_thoroughly().await.is_ok(), tries.is_some(), "{scope}");
    }
    assert_fails(provider.check_thoroughly().await, Error::ScopeRefused, "openid, profile");

    server.set_fault(Some(Fault::Answer("/authorize", 400, "Invalid parameter: redirect_uri".to_owned())));
    assert_fails(provider.check_thoroughly().await, Error::Invalid, provider.redirect_url);
    Ok(())
}

#[tokio::test]
async fn code_needs_its_verifier() -> Result {
    let (server, client) = start(Settings::default())?;
    let provider = provider(&client, &server.url);
    let challenge = Challenge::random();
    let query = browse(&provider, &challenge).await?;
    let other = Challenge { verifier: Challenge::random().verifier, ..challenge };
    assert_fails(provider.finish(&other, &query).await, Error::Rejected, "invalid_grant");
    Ok(())
}

#[tokio::test]
async fn outage_and_wrong_secret_reject_nobody() -> Result {
    let (server, client) = start(Settings::default())?;
    let misconfigured = Provider { client_secret: "wrong", ..provider(&client, &server.url) };
    let provider = provider(&client, &server.url);
    let (_, credentials) = sign_in(&provider).await??;
    assert_fails(misconfigured.check().await, Error::Invalid, "invalid_client");
    assert_fails(misconfigured.refresh(&credentials).await, Error::Invalid, "invalid_client");

    server.set_fault(Some(Fault::Down));
    assert_fails(provider.refresh(&credentials).await, Error::unavailable, "503");
    assert_fails(provider.identity(&credentials, ADA).await, Error::unavailable, "503");
    server.set_fault(Some(Fault::Answer("/userinfo", 429, String::new())));
    assert_fails(provider.identity(&credentials, ADA).await, Error::RateLimited, "429");
    server.set_fault(Some(Fault::Answer("/userinfo", 200, "{}".into())));
    assert_fails(provider.identity(&credentials, ADA).await, Error::Invalid, "subject");
    for path in ["/.well-known/openid-configuration", "/token"] {
        server.set_fault(Some(Fault::Answer(path, 401, "<h1>A proxy</h1>".into())));
        assert_fails(provider.refresh(&credentials).await, Error::Invalid, "401");
    }
    server.set_fault(None);
    provider.refresh(&credentials).await?;
    Ok(())
}

#[tokio::test]
async fn sign_in_without_a_refresh_token_ends_with_its_access_token() -> Result {
    let (server, client) = start(Settings { gives_refresh_tokens: false, ..Settings::default() })?;
    let provider = provider(&client, &server.url);
    let (_, credentials) = sign_in(&provider).await??;
    assert_eq!(provider.identity(&credentials, ADA).await?, Some(ada(&["builders"])));
    assert_fails(provider.refresh(&credentials).await, Error::Rejected, "no refresh token");
    Ok(())
}

#[tokio::test]
async fn secret_goes_into_the_form_if_the_header_is_refused() -> Result {
    let (server, client) =
        start(Settings { client_authentication: "client_secret_post", ..Settings::default() })?;
    let url = &server.url;
    let document = json!({
        "issuer": url,
        "authorization_endpoint": url,
        "token_endpoint": format!("{url}/token"),
        "jwks_uri": format!("{url}/keys"),
        "token_endpoint_auth_methods_supported": ["client_secret_basic", "client_secret_post"],
    });
    server.set_fault(Some(Fault::Answer("/.well-known/openid-configuration", 200, document.to_string())));
    provider(&client, url).check().await?;
    let misconfigured = Provider { client_secret: "wrong", ..provider(&client, url) };
    assert_fails(misconfigured.check().await, Error::Invalid, "invalid_client");
    Ok(())
}

#[tokio::test]
async fn refresh_that_is_called_invalid_ends_the_sign_in() -> Result {
    let (server, client) = start(Settings::default())?;
    let provider = provider(&client, &server.url);
    let (_, credentials) = sign_in(&provider).await??;
    server.set_fault(Some(Fault::Answer("/token", 400, r#"{"error": "invalid_request"}"#.into())));
    assert_fails(provider.refresh(&credentials).await, Error::Rejected, "expired");
    Ok(())
}

#[tokio::test]
async fn check_finds_wrong_settings() -> Result {
    let (server, client) = start(Settings::default())?;
    let url = &server.url;
    provider(&client, &format!("{url}/")).check().await?;
    assert_fails(provider(&client, &format!("{url}/realm")).check().await, Error::Invalid, "404");
    assert_fails(provider(&client, "no URL").check().await, Error::Invalid, "expected an http");
    let document_url = format!("{url}/.well-known/openid-configuration");
    assert_fails(provider(&client, &document_url).check().await, Error::Invalid, "its issuer is");

    let other = json!({
        "issuer": format!("{url}/realm"), "authorization_endpoint": url, "token_endpoint": url, "jwks_uri": url,
    });
    let faults = [
        (Fault::Answer("/.well-known/openid-configuration", 200, other.to_string()), "its issuer is"),
        (Fault::Answer("/keys", 200, r#"{"keys": [{"kty": "oct", "k": "AQAB"}]}"#.into()), "has no RSA"),
        (Fault::Answer("/token", 200, "<h1>Welcome</h1>".into()), "without an OAuth error"),
    ];
    for (fault, cause) in faults {
        server.set_fault(Some(fault));
        assert_fails(provider(&client, url).check().await, Error::Invalid, cause);
    }
    Ok(())
}
