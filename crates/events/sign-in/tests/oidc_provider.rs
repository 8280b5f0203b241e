//! OpenID Connect, with the real oidc-provider. Needs Node.js with npm.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use fixtures::Result;
use forge_api::{Error, ForgeClient};
use sign_in::{Challenge, Provider};

use super::{REDIRECT_URL, TIMEOUT, ada, assert_fails, browse, http_client, provider, sign_in};

struct Server {
    process: Child,
    issuer: String,
    client: ForgeClient,
}

impl Server {
    fn start() -> Result<Self> {
        let client = ForgeClient::new(TIMEOUT)?;
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../scripts/dev/oidc-provider.sh");
        let process = Command::new(script).args(["0", REDIRECT_URL]).stdout(Stdio::piped()).spawn()?;
        let mut server = Self { process, issuer: String::new(), client };
        // The pipe stays open, because the server prints a few notices later.
        let output = server.process.stdout.as_mut().ok_or("the server has no output")?;
        let mut lines = BufReader::new(output).lines().map_while(std::result::Result::ok);
        let issuer = lines.find_map(|line| line.strip_prefix("listening on ").map(str::to_owned));
        server.issuer = issuer.ok_or("oidc-provider did not start; the reason is above")?;
        Ok(server)
    }

    fn provider<'a>(&'a self, client_id: &'a str) -> Provider<'a> {
        let client_secret = "secret-of-the-tests-with-at-least-32-bytes";
        Provider { client_id, client_secret, ..provider(&self.client, &self.issuer) }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[tokio::test]
async fn person_is_renewed_until_removed() -> Result {
    let server = Server::start()?;
    for algorithm in ["PS256", "ES256", "ES384", "EdDSA"] {
        sign_in(&server.provider(algorithm)).await??;
    }
    let provider = server.provider("troupe");
    provider.check().await?;
    let (identity, first) = sign_in(&provider).await??;
    assert_eq!(sign_in::Identity { claims: Vec::new(), ..identity.clone() }, ada(&["builders", "admins"]));

    let misconfigured = Provider { client_secret: "wrong", ..server.provider("troupe") };
    assert_fails(misconfigured.check().await, Error::Invalid, "invalid_client");
    assert_fails(misconfigured.refresh(&first).await, Error::Invalid, "invalid_client");
    let second = provider.refresh(&first).await?;
    assert_ne!(second.refresh_token, first.refresh_token);

    let account = format!("{}/accounts/ada", server.issuer);
    http_client()?.put(&account).json(&["testers"]).send().await?.error_for_status()?;
    assert_eq!(provider.identity(&second, &identity.subject).await?, Some(ada(&["testers"])));
    http_client()?.delete(&account).send().await?.error_for_status()?;
    assert_fails(provider.identity(&second, &identity.subject).await, Error::Rejected, "revoked");
    assert_fails(provider.refresh(&second).await, Error::Rejected, "invalid_grant");
    Ok(())
}

#[tokio::test]
async fn wrong_state_nonce_audience_issuer_and_algorithm_are_refused() -> Result {
    let server = Server::start()?;
    let provider = server.provider("troupe");
    let challenge = Challenge::random();
    let query = browse(&provider, &challenge).await?;

    let other_state = Challenge { state: "other".into(), ..challenge.clone() };
    assert_fails(provider.finish(&other_state, &query).await, Error::Rejected, "the state");
    let mut other_issuer = query.clone();
    other_issuer.iter_mut().find(|(name, _)| name == "iss").ok_or("no issuer")?.1.push_str("/other");
    assert_fails(provider.finish(&challenge, &other_issuer).await, Error::Rejected, "another issuer");
    let other_nonce = Challenge { nonce: "other".into(), ..challenge.clone() };
    assert_fails(provider.finish(&other_nonce, &query).await, Error::Rejected, "nonce");
    // That attempt spent the code.
    assert_fails(provider.finish(&challenge, &query).await, Error::Rejected, "invalid_grant");

    let clients = [
        ("wrong-audience", "ID token is for another audience"),
        ("wrong-issuer", "ID token comes from another issuer"),
        ("HS256", "ID token uses the algorithm HS256"),
    ];
    for (client_id, cause) in clients {
        assert_fails(sign_in(&server.provider(client_id)).await?, Error::Rejected, cause);
    }
    Ok(())
}
