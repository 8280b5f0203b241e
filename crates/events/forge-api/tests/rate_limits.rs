//! Tests how a client spares the rate limit of a GitHub token.

use fixtures::{CannedServer, Result};
use forge::Forge;
use forge_api::{Error, ForgeApi};
use serde_json::json;

use super::client;

#[tokio::test]
async fn token_that_met_the_limit_sends_nothing_and_other_tokens_go_on() -> Result {
    let server = CannedServer::start()?;
    let client = client()?;
    let api = ForgeApi { client: &client, forge: Forge::GitHub, api_url: &server.url(), token: "of-acme" };
    server.set("GET /user", 403, &[("retry-after", "3000")], &json!({}));
    assert!(matches!(api.account().await, Err(Error::RateLimited(_))));
    server.set("GET /user", 200, &[], &json!({ "id": 1, "login": "ann" }));
    assert!(matches!(api.repo_by_name("acme/other").await, Err(Error::RateLimited(_))));
    assert!(matches!(api.check_status_token("acme/app").await, Err(Error::RateLimited(_))));
    assert_eq!(server.requests().len(), 1);
    assert_eq!(ForgeApi { token: "of-others", ..api }.account().await?.name, "ann");
    Ok(())
}

#[tokio::test]
async fn read_is_conditional_for_the_token_that_has_the_answer() -> Result {
    let server = CannedServer::start()?;
    let client = client()?;
    let api = ForgeApi { client: &client, forge: Forge::GitHub, api_url: &server.url(), token: "first" };
    for name in ["ann", "renamed"] {
        server.set("GET /user", 200, &[("etag", name)], &json!({ "id": 1, "login": name }));
        assert_eq!(api.account().await?.name, name);
        server.set("GET /user", 304, &[], &json!({}));
        assert_eq!(api.account().await?.name, name);
    }
    let unknown = ForgeApi { token: "second", ..api }.account().await;
    assert!(matches!(&unknown, Err(Error::Invalid(why)) if why.contains("answered 304")), "{unknown:?}");
    server.set("GET /user", 401, &[], &json!({}));
    assert!(matches!(api.account().await, Err(Error::Rejected(_))));
    assert_eq!(server.sent_etags(), ["", "ann", "ann", "renamed", "", "renamed"]);
    Ok(())
}

#[tokio::test]
async fn full_page_of_a_bare_list_is_read_again_because_it_may_have_got_a_next_page() -> Result {
    for (entries, expected) in [(99, "same"), (100, "")] {
        let server = CannedServer::start()?;
        let client = client()?;
        let api = ForgeApi { client: &client, forge: Forge::GitHub, api_url: &server.url(), token: "t" };
        let page = vec![json!({ "organization": { "id": 1, "login": "acme" } }); entries];
        server.set("GET /user/memberships/orgs", 200, &[("etag", "same")], &json!(page));
        api.organizations().await?;
        api.organizations().await?;
        assert_eq!(server.sent_etags(), ["", "", expected, ""]);
    }
    Ok(())
}
