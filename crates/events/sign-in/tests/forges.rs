//! The OAuth endpoints of forges. The mock provider plays each with answers in that forge's form.

use fixtures::Result;
use fixtures::identity_provider::{Fault, IdentityProvider};
use forge::Forge;
use forge_api::{Error, ForgeClient};
use serde_json::{Value, json};
use sign_in::{Challenge, Credentials, Provider, ProviderKind};

use super::{TIMEOUT, assert_fails, provider};

fn forge_provider<'a>(client: &'a ForgeClient, url: &'a str, forge: Forge) -> Provider<'a> {
    Provider { kind: ProviderKind::Forge(forge), ..provider(client, url) }
}

fn answer_token_requests(server: &IdentityProvider, forge: Forge, code: u16, body: &Value) {
    let path = if forge == Forge::GitLab { "/oauth/token" } else { "/login/oauth/access_token" };
    server.set_fault(Some(Fault::Answer(path, code, body.to_string())));
}

fn credentials() -> Credentials {
    let refresh_token = Some("old-refresh-token".to_owned());
    Credentials { access_token: "old".into(), refresh_token, expires_at_seconds: None, id_token: None }
}

#[tokio::test]
async fn only_a_dead_grant_is_rejected() -> Result {
    let server = IdentityProvider::start()?;
    let client = ForgeClient::new(TIMEOUT)?;
    let refusals = [
        (Forge::GitHub, 200, "bad_refresh_token", "", true),
        (Forge::GitHub, 200, "bad_verification_code", "", true),
        (Forge::GitHub, 200, "incorrect_client_credentials", "", false),
        (Forge::GitHub, 200, "redirect_uri_mismatch", "", false),
        (Forge::GitLab, 400, "invalid_grant", "", true),
        (Forge::GitLab, 401, "invalid_client", "", false),
        (Forge::Gitea, 400, "invalid_grant", "grant does not exist", true),
        (Forge::Gitea, 400, "unauthorized_client", "unable to parse refresh token", true),
        (Forge::Gitea, 400, "unauthorized_client", "client is not authorized", true),
        (Forge::Gitea, 400, "unauthorized_client", "invalid client secret", false),
        (Forge::Gitea, 400, "unauthorized_client", "unexpected redirect URI", false),
        (Forge::Forgejo, 400, "invalid_client", "invalid client secret", false),
    ];
    for (forge, code, error, description, is_dead) in refusals {
        answer_token_requests(
            &server,
            forge,
            code,
            &json!({"error": error, "error_description": description}),
        );
        let provider = forge_provider(&client, &server.url, forge);
        let variant = if is_dead { Error::Rejected } else { Error::Invalid };
        assert_fails(provider.refresh(&credentials()).await, variant, error);
        assert_eq!(provider.check().await.is_ok(), is_dead, "{error}: {description}");
    }
    Ok(())
}

#[tokio::test]
async fn refresh_keeps_the_old_token_and_never_shows_it() -> Result {
    let server = IdentityProvider::start()?;
    let client = ForgeClient::new(TIMEOUT)?;
    let provider = forge_provider(&client, &server.url, Forge::GitHub);
    answer_token_requests(
        &server,
        Forge::GitHub,
        200,
        &json!({"access_token": "new", "expires_in": "28800"}),
    );
    let new = provider.refresh(&credentials()).await?;
    assert_eq!((new.access_token.as_str(), &new.refresh_token), ("new", &credentials().refresh_token));
    assert!(new.expires_at_seconds > Some(std::time::UNIX_EPOCH.elapsed()?.as_secs() + 28_000));

    let echo = json!({"error": "invalid_grant", "error_description": "old-refresh-token is not valid"});
    answer_token_requests(&server, Forge::GitHub, 400, &echo);
    let message = provider.refresh(&credentials()).await.err().ok_or("no error")?.to_string();
    assert!(!message.contains("old-refresh-token"), "{message}");
    Ok(())
}

#[tokio::test]
async fn browser_is_sent_to_the_forge_with_pkce_and_reading_scopes() -> Result {
    let client = ForgeClient::new(TIMEOUT)?;
    // The example of RFC 7636, appendix B.
    let verifier = "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk".to_owned();
    let challenge = Challenge { verifier, ..Challenge::random() };
    let pkce = "code_challenge=E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM&code_challenge_method=S256";
    let forges = [
        (Forge::GitHub, "login/oauth", ""),
        (Forge::GitLab, "oauth", "&scope=read_api"),
        (Forge::Gitea, "login/oauth", "&scope=read%3Auser+read%3Aorganization+read%3Arepository"),
    ];
    for (forge, path, scope) in forges {
        let url =
            forge_provider(&client, "https://forge.example/git/", forge).authorize_url(&challenge).await?;
        assert!(url.starts_with(&format!("https://forge.example/git/{path}/authorize?")), "{url}");
        assert!(url.ends_with(&format!("{pkce}{scope}")), "{url}");
    }
    Ok(())
}

#[tokio::test]
async fn code_of_another_issuer_is_not_sent_to_the_forge() -> Result {
    let server = IdentityProvider::start()?;
    let client = ForgeClient::new(TIMEOUT)?;
    let provider = forge_provider(&client, &server.url, Forge::GitHub);
    let challenge = Challenge::random();
    answer_token_requests(&server, Forge::GitHub, 200, &json!({"error": "bad_verification_code"}));
    for (suffix, cause) in [("/login/oauth", "bad_verification_code"), (".example", "another issuer")] {
        let issuer = format!("{}{suffix}", server.url);
        let query = [("state", challenge.state.as_str()), ("code", "1"), ("iss", &issuer)];
        let query = query.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_fails(provider.finish(&challenge, &query).await, Error::Rejected, cause);
    }
    Ok(())
}
