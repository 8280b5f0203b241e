//! Tests the calls to GitLab.

use domain::Right;
use fixtures::Result;
use fixtures::mock_forge::{MockForge, Role};
use forge::Forge;
use forge_api::ExistingWebhooks::{Keep, Replace};
use forge_api::{Error, ForgeApi};

use super::{COMMIT, client, rights};

#[tokio::test]
async fn roles_are_inherited_and_guests_get_none() -> Result {
    let mock = MockForge::gitlab()?;
    let client = client()?;
    mock.set_page_size(1);
    let id = mock.add_user("ann");
    let names = ["acme/wiki", "acme/Web/app", "acme/Web/deep/lib", "other/tool", "other/hidden"];
    let [wiki, app, lib, tool, hidden] = names.map(|name| mock.add_repo(name, "http://git/x"));
    mock.set_member("acme", "ann", Some(Role::Guest));
    mock.set_member("acme/Web", "ann", Some(Role::Write));
    mock.set_role(lib, "ann", Some(Role::Admin))?;
    mock.set_role(tool, "ann", Some(Role::Read))?;
    let token = mock.read_only_token("ann");
    let api = ForgeApi { client: &client, forge: Forge::GitLab, api_url: &mock.api_url(), token: &token };

    let account = api.account().await?;
    assert_eq!((account.id, account.name), (id.to_string(), "ann".to_owned()));
    assert_eq!(Vec::from_iter(api.organizations().await?.into_keys()), ["acme", "acme/web", "acme/web/deep"]);
    let own =
        [(names[1], Some(Right::Submit)), (names[2], Some(Right::Admin)), (names[3], Some(Right::Read))];
    assert_eq!(rights(&api.own_repos().await?), own);
    mock.change_repo(lib, |repo| repo.is_archived = true)?;
    assert_eq!(rights(&api.organization_repos("acme").await?), [(names[0], None), own[0]]);
    assert_eq!(api.repo_by_id(wiki).await?.right, None);
    assert!(matches!(api.repo_by_id(hidden).await, Err(Error::NotFound(_))));

    let repo = api.repo_by_name(names[1]).await?;
    assert_eq!((repo.id, repo.right, repo.is_public), (app, Some(Right::Submit), false));
    assert_eq!(api.branch_head(&repo, "release/1").await?, None);
    mock.set_head(app, "release/1", COMMIT)?;
    assert_eq!(api.branch_head(&repo, "release/1").await?.as_deref(), Some(COMMIT));
    mock.rename_repo(app, "acme/Web/new")?;
    assert_eq!(api.repo_by_id(app).await?.full_name, "acme/Web/new");
    Ok(())
}

#[tokio::test]
async fn webhook_replaces_only_those_of_this_cluster() -> Result {
    let mock = MockForge::gitlab()?;
    let client = client()?;
    mock.set_page_size(1);
    mock.add_administrator("root");
    let token = mock.personal_token("root");
    let api = ForgeApi { client: &client, forge: Forge::GitLab, api_url: &mock.api_url(), token: &token };
    let repo = api.repo_by_id(mock.add_repo("acme/app", "http://git/x")).await?;
    let hooks =
        || mock.hooks().iter().map(|hook| format!("{} {}", hook.url, hook.secret)).collect::<Vec<_>>();

    let webhook = |url, secret| forge_api::NewWebhook { url, secret, checks_certificate: true };
    let is_own = |url: &str| url.starts_with("http://ci/");
    let put =
        async |wanted: &[_], existing| api.put_webhooks(&repo.full_name, wanted, is_own, existing).await;
    put(&[webhook("http://chat/hook", "a"), webhook("http://ci/1", "b"), webhook("http://ci/2", "b")], Keep)
        .await?;
    put(&[webhook("http://ci/2", "c"), webhook("http://ci/3", "c")], Keep).await?;
    assert_eq!(hooks(), ["http://chat/hook a", "http://ci/2 b", "http://ci/3 c"]);
    put(&[webhook("http://ci/2", "d")], Replace).await?;
    assert_eq!(hooks(), ["http://chat/hook a", "http://ci/2 d"]);
    assert!(mock.hooks()[1].events.contains(&"merge_requests_events".to_owned()));
    put(&[], Keep).await?;
    assert_eq!(hooks(), ["http://chat/hook a"]);
    Ok(())
}

#[tokio::test]
async fn only_an_administrator_creates_the_application() -> Result {
    let mock = MockForge::gitlab()?;
    let client = client()?;
    mock.add_administrator("root");
    mock.add_user("ann");
    let api = ForgeApi {
        client: &client,
        forge: Forge::GitLab,
        api_url: &mock.api_url(),
        token: &mock.personal_token("ann"),
    };
    assert!(matches!(
        api.create_oauth_application(&["http://ci/back".to_owned()]).await,
        Err(Error::Forbidden(_))
    ));
    let api = ForgeApi { token: &mock.personal_token("root"), ..api };
    let created = api.create_oauth_application(&["http://ci/back".to_owned()]).await?;
    let stored = mock.application().ok_or("no application")?;
    assert_eq!(
        (created, &*stored.callback_url),
        ((stored.client_id, stored.client_secret), "http://ci/back")
    );
    Ok(())
}
