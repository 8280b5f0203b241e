//! Tests what becomes of a forge's refusals, and of input that must not be sent.

use fixtures::mock_forge::{MockForge, Role};
use fixtures::{CannedServer, Result};
use forge::Forge;
use forge_api::{Error, ForgeApi};
use serde_json::json;

use super::client;

#[tokio::test]
async fn refusal_tells_a_dead_credential_from_an_outage_and_hides_the_token() -> Result {
    let server = CannedServer::start()?;
    let client = client()?;
    let api = ForgeApi { client: &client, forge: Forge::Gitea, api_url: &server.url(), token: "s3cret" };
    for (code, message, kind) in [
        (401, "access token does not exist [sha: s3cret]", "Rejected"),
        (
            403,
            "This account is prohibited from signing in, please contact your site administrator.",
            "Rejected",
        ),
        (403, "token does not have at least one of required scope(s)", "Forbidden"),
        (403, "API rate limit exceeded", "RateLimited"),
        (404, "not found", "NotFound"),
        (502, "two\nlines", "Unavailable"),
        (301, "", "Invalid"),
        (200, "not an account", "Invalid"),
    ] {
        server.set("GET /user", code, &[], &json!({ "message": message }));
        let error = api.account().await.err().ok_or("no error")?;
        assert!(format!("{error:?}").starts_with(kind), "{error:?}");
        let text = error.to_string();
        assert!(
            text.starts_with("cannot read the account: ") && !text.contains("s3cret") && !text.contains('\n'),
            "{text}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn network_failure_is_kept_as_the_source_without_its_url() -> Result {
    // The listener never answers.
    let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
    let api_url = format!("http://{}/s3cret", listener.local_addr()?);
    let client = forge_api::ForgeClient::new(std::time::Duration::from_millis(50))?;
    let api = ForgeApi { client: &client, forge: Forge::Gitea, api_url: &api_url, token: "" };
    let error = api.account().await.err().ok_or("no error")?;
    assert!(error.to_string().starts_with("cannot read the account: no answer from "), "{error}");
    assert!(std::error::Error::source(&error).is_some(), "{error:?}");
    assert!(!format!("{error:?}").contains("s3cret"), "{error:?}");
    Ok(())
}

#[tokio::test]
async fn blocked_and_removed_accounts_are_rejected_but_an_outage_is_not() -> Result {
    let client = client()?;
    for (mock, forge) in [(MockForge::github()?, Forge::GitHub), (MockForge::gitlab()?, Forge::GitLab)] {
        mock.add_user("ann");
        let api =
            ForgeApi { client: &client, forge, api_url: &mock.api_url(), token: &mock.personal_token("ann") };
        mock.set_down(true);
        assert!(matches!(api.account().await, Err(Error::Unavailable(_))));
        mock.set_down(false);
        mock.block_user("ann");
        assert!(matches!(api.own_repos().await, Err(Error::Rejected(_))));
        mock.add_user("bob");
        let api = ForgeApi { token: &mock.personal_token("bob"), ..api };
        mock.remove_user("bob");
        assert!(matches!(api.organizations().await, Err(Error::Rejected(_))));
    }
    Ok(())
}

#[tokio::test]
async fn status_token_is_checked_without_setting_a_status() -> Result {
    let client = client()?;
    for (mock, forge) in [(MockForge::github()?, Forge::GitHub), (MockForge::gitlab()?, Forge::GitLab)] {
        mock.add_repo("acme/app", "");
        for (user, role) in [("ann", Some(Role::Write)), ("bob", Some(Role::Read)), ("eve", None)] {
            mock.add_user(user);
            mock.set_member("acme", user, role);
        }
        let check = async |token: String| {
            ForgeApi { client: &client, forge, api_url: &mock.api_url(), token: &token }
                .check_status_token("acme/app")
                .await
        };
        check(mock.personal_token("ann")).await?;
        assert!(matches!(check(mock.read_only_token("ann")).await, Err(Error::Forbidden(_))));
        assert!(matches!(check(mock.personal_token("bob")).await, Err(Error::Forbidden(_))));
        assert!(matches!(check(mock.personal_token("eve")).await, Err(Error::NotFound(_))));
        assert_eq!(mock.statuses(), []);
    }
    Ok(())
}

#[tokio::test]
async fn bad_names_and_tokens_are_not_sent() -> Result {
    let server = CannedServer::start()?;
    let client = client()?;
    let api = ForgeApi { client: &client, forge: Forge::Gitea, api_url: &server.url(), token: "t" };
    for name in ["app", "acme/app/hooks", "../user", "acme/", ""] {
        assert!(matches!(api.repo_by_name(name).await, Err(Error::Invalid(_))), "{name}");
    }
    assert!(matches!(api.organization_repos("..").await, Err(Error::Invalid(_))));
    assert!(matches!(ForgeApi { token: "t\n", ..api }.account().await, Err(Error::Invalid(_))));
    assert_eq!(server.requests(), Vec::<String>::new());
    Ok(())
}

#[tokio::test]
async fn endless_list_is_an_error_and_its_links_lead_nowhere_else() -> Result {
    let server = CannedServer::start()?;
    let other = CannedServer::start()?;
    let client = client()?;
    let api = ForgeApi { client: &client, forge: Forge::GitLab, api_url: &server.url(), token: "t" };
    let link = format!("<{}/groups?page=2>; rel=\"next\"", other.url());
    server.set("GET /groups", 200, &[("link", &link)], &json!([{ "id": 1, "full_path": "a" }]));
    assert!(
        matches!(api.organizations().await, Err(Error::Invalid(why)) if why.contains("at most 200 pages"))
    );
    assert_eq!(other.requests(), Vec::<String>::new());
    Ok(())
}

#[tokio::test]
async fn second_factor_and_shared_rate_limit_have_their_remedies() -> Result {
    let server = CannedServer::start()?;
    let api = ForgeApi { client: &client()?, forge: Forge::Forgejo, api_url: &server.url(), token: "s3cret" };
    for (message, remedy) in [
        ("Enable it at: https://forge.example/user/settings/security", "GLOBAL_TWO_FACTOR_REQUIREMENT"),
        ("API rate limit exceeded for installation ID 7.", "[github_app]"),
    ] {
        server.set("GET /user", 403, &[], &json!({ "message": message }));
        assert!(api.account().await.is_err_and(|error| error.to_string().contains(remedy)), "{message}");
    }
    Ok(())
}
