//! Tests a whole sign-in against the mock forge.

use fixtures::Result;
use fixtures::mock_forge::{MockForge, Role};
use forge::Forge;
use forge_api::{Error, ForgeClient};
use reqwest::Url;
use sign_in::{Challenge, Provider, ProviderKind};

use super::{TIMEOUT, http_client};

#[tokio::test]
async fn person_signs_in_and_each_refresh_token_works_once() -> Result {
    let client = ForgeClient::new(TIMEOUT)?;
    for (mock, forge) in [(MockForge::github()?, Forge::GitHub), (MockForge::gitlab()?, Forge::GitLab)] {
        let application = mock.register_application("http://ci/back", "")?;
        let id = mock.add_user("ann").to_string();
        mock.set_member("acme", "ann", Some(Role::Read));
        mock.set_installed("acme", true);
        mock.sign_in_as("ann");
        let provider = Provider {
            client: &client,
            kind: ProviderKind::Forge(forge),
            url: &mock.url(),
            api_url: &mock.api_url(),
            client_id: &application.client_id,
            client_secret: &application.client_secret,
            redirect_url: &application.callback_url,
        };
        provider.check().await?;
        let challenge = Challenge::random();
        let back = http_client()?.get(provider.authorize_url(&challenge).await?).send().await?;
        let query: Vec<_> =
            Url::parse(back.headers()["location"].to_str()?)?.query_pairs().into_owned().collect();
        let (identity, first) = provider.finish(&challenge, &query).await?;
        assert_eq!(
            (&identity.subject, &*identity.name, &identity.groups[..]),
            (&id, "ann", &["acme".to_owned()][..])
        );

        let second = provider.refresh(&first).await?;
        assert!(matches!(provider.refresh(&first).await, Err(Error::Rejected(_))));
        assert_eq!(provider.identity(&second, &id).await?, Some(identity));
        mock.revoke_tokens_of("ann");
        assert!(matches!(provider.identity(&second, &id).await, Err(Error::Rejected(_))));
    }
    Ok(())
}
