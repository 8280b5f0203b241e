//! Tests the calls to GitHub, as an App and for its users.

use std::collections::BTreeMap;

use domain::Right;
use fixtures::mock_forge::{MockForge, Role};
use fixtures::{CannedServer, Result};
use forge::Forge;
use forge::status::State;
use forge_api::github::{
    self, AnnotationLevel, App, CheckAnnotation, CheckRun, RerunRequest, RerunTarget, TokenUse,
};
use forge_api::{Error, ForgeApi};
use serde_json::json;

use super::{COMMIT, browser, client, rights};

#[tokio::test]
async fn user_has_roles_and_teams_where_the_app_is_installed() -> Result {
    let mock = MockForge::github()?;
    let client = client()?;
    mock.set_page_size(1);
    mock.add_user("ann");
    let [app, lib, _, _] =
        ["Acme/app", "Acme/lib", "ann/own", "other/x"].map(|name| mock.add_repo(name, "http://git/x"));
    for organization in ["Acme", "Acme/devs", "other"] {
        mock.set_member(organization, "ann", Some(Role::Read));
    }
    mock.set_role(app, "ann", Some(Role::Write))?;
    mock.change_repo(lib, |repo| repo.is_public = true)?;
    mock.set_installed("Acme", true);
    mock.set_installed("ann", true);
    let token = mock.read_only_token("ann");
    let api = ForgeApi { client: &client, forge: Forge::GitHub, api_url: &mock.api_url(), token: &token };

    assert_eq!(Vec::from_iter(api.organizations().await?.into_keys()), ["acme", "acme/devs"]);
    let repos = api.own_repos().await?;
    let expected =
        [("Acme/app", Some(Right::Submit)), ("Acme/lib", Some(Right::Read)), ("ann/own", Some(Right::Admin))];
    assert_eq!(rights(&repos), expected);
    assert_eq!((repos[0].is_public, repos[1].is_public), (false, true));
    mock.set_head(app, "release/1", COMMIT)?;
    assert_eq!(api.branch_head(&repos[0], "release/1").await?.as_deref(), Some(COMMIT));
    Ok(())
}

#[tokio::test]
async fn app_from_a_manifest_gets_tokens_and_missed_webhooks() -> Result {
    let mock = MockForge::github()?;
    let receiver = CannedServer::start()?;
    let client = client()?;
    receiver.set("POST /hook", 202, &[], &json!({}));
    let hook_url = format!("{}/hook", receiver.url());
    let manifest =
        github::manifest("ci", "http://ci", &hook_url, "http://ci/created", &["http://ci/back".to_owned()]);
    let form = form_urlencoded::Serializer::new(String::new())
        .append_pair("manifest", &manifest.to_string())
        .finish();
    let submit = browser()?.post(github::manifest_form_url(&mock.url(), Some("acme"), "s"));
    let back = submit.header("content-type", "application/x-www-form-urlencoded").body(form).send().await?;
    let location = back.headers()["location"].to_str()?;
    let code = location
        .strip_prefix("http://ci/created?code=")
        .and_then(|rest| rest.strip_suffix("&state=s"))
        .ok_or(location)?;
    let api_url = &mock.api_url();
    let created = github::convert_manifest(&client, api_url, code).await?;
    assert_eq!(created.owner, "acme");
    assert!(matches!(github::convert_manifest(&client, api_url, code).await, Err(Error::NotFound(_))));

    let app = App::from_pem(&client, api_url, &created.client_id, &created.private_key)?;
    assert_eq!(app.check().await?, created.html_url);
    let other = App::from_pem(&client, api_url, "other", &created.private_key)?;
    assert!(matches!(other.check().await, Err(Error::Rejected(_))));
    assert!(matches!(App::from_pem(&client, api_url, &created.client_id, "no key"), Err(Error::Invalid(_))));
    assert!(
        matches!(app.installation_token("acme", None, TokenUse::Usual).await, Err(Error::NotFound(why)) if why.contains("not installed"))
    );
    mock.add_user("ann");
    mock.set_installed("ann", true);
    app.installation_token("ann", None, TokenUse::Usual).await?;
    mock.set_installed("acme", true);
    let [id, old] = ["acme/app", "acme/old"].map(|name| mock.add_repo(name, "http://git/x"));
    mock.change_repo(old, |repo| repo.is_archived = true)?;
    let token = app.installation_token("acme", None, TokenUse::Usual).await?;
    let api = ForgeApi { client: &client, forge: Forge::GitHub, api_url, token: &token };
    assert_eq!(rights(&api.organization_repos("ACME").await?), [("acme/app", None)]);

    // The owner's id finds the installation when the name is out of date.
    let owner_id = api.repo_by_id(id).await?.owner_id;
    app.installation_token("former-name", Some(owner_id), TokenUse::Usual).await?;
    app.installation_token("acme", Some(u64::MAX), TokenUse::Usual).await?;

    mock.set_page_size(2);
    for is_lost in [true, false, false] {
        mock.set_losing_webhooks(is_lost);
        mock.push(id, "main", COMMIT, "ann")?;
    }
    let tries = app.deliveries_since(0).await?;
    assert_eq!(Vec::from_iter(tries.iter().map(|one| one.has_arrived())), [true, true, false]);
    assert_eq!((tries[2].event.as_str(), tries[2].repository_id), ("push", Some(id)));
    assert!(String::from_utf8(app.payload_of(&tries[2]).await?.ok_or("no payload")?)?.contains(COMMIT));
    assert_eq!(app.deliveries_since(tries[0].delivered_at + 1).await?, []);
    Ok(())
}

#[tokio::test]
async fn job_token_is_for_one_repository_has_only_granted_permissions_and_can_be_revoked() -> Result {
    let client = client()?;
    let key = MockForge::github()?.register_application("", "")?.private_key;
    let granted = json!({ "contents": "write", "issues": "read", "metadata": "read" });
    let mock = MockForge::with_github_app("app", "acme", granted)?;
    let app = App::from_pem(&client, &mock.api_url(), "app", &key)?;
    let wanted = [("contents", "read"), ("issues", "write"), ("pull-requests", "write")];
    let wanted = wanted.map(|(name, level)| (name.to_owned(), level.to_owned())).into();

    assert_eq!(app.job_token("other/app", &wanted).await?, None);
    let issued = app.job_token("acme/app", &wanted).await?.ok_or("no token")?;
    assert_eq!(
        (issued.token.as_str(), issued.denied_writes.join(" ").as_str()),
        ("ghs_1", "issues pull-requests")
    );
    let permissions = json!({ "contents": "read", "issues": "read", "metadata": "read" });
    assert_eq!(mock.token_requests(), [json!({ "repositories": ["app"], "permissions": permissions })]);
    app.revoke_token("ghs_1").await?;
    assert_eq!(mock.wait_for_revoked_tokens(1)?, ["ghs_1"]);

    // A clone URL need not name an owner.
    assert_eq!(app.job_token("acme", &wanted).await?.map(|issued| issued.token).as_deref(), Some("ghs_2"));
    let unknown = App::from_pem(&client, &mock.api_url(), "unknown", &key)?;
    assert!(matches!(
        unknown.job_token("acme/app", &wanted).await,
        Err(forge_api::FailedCall { error: Error::Rejected(_), .. })
    ));
    Ok(())
}

#[tokio::test]
async fn check_run_is_updated_and_gets_each_annotation_once() -> Result {
    let mock = MockForge::github()?;
    let client = client()?;
    let stored = mock.register_application("", "")?;
    mock.add_repo("acme/app", "http://git/x");
    mock.set_installed("acme", true);
    let api_url = &mock.api_url();
    let app = App::from_pem(&client, api_url, &stored.client_id, &stored.private_key)?;
    let token = app.installation_token("acme", None, TokenUse::Usual).await?;
    let api = ForgeApi { client: &client, forge: Forge::GitHub, api_url, token: &token };
    let running = CheckRun {
        app_id: app.numeric_id().await?,
        title: "running",
        is_own: false,
        repository: "acme/app",
        commit: COMMIT,
        name: "troupe / CI & more",
        external_id: "run-1",
        state: State::Running,
        summary: "",
        details_url: "http://ci/runs/1",
        annotations: &[],
    };
    let annotation = |line: u32| CheckAnnotation {
        path: String::new(),
        start_line: line,
        end_line: 0,
        level: AnnotationLevel::Failure,
        title: "t".repeat(300),
        message: if line == 0 { "ä".repeat(40_000) } else { String::new() },
    };
    let annotations: Vec<_> = (0..120).map(annotation).collect();
    let summary = "ä".repeat(70_000);
    let failed = CheckRun { state: State::Failure, summary: &summary, annotations: &annotations, ..running };
    let halfway = CheckRun { annotations: &annotations[..50], ..failed };
    let other = CheckRun { external_id: "run-2", state: State::Cancelled, ..running };
    for check in [running, halfway, other, failed, failed, running] {
        api.put_check_run(&check, &mut github::CommitChecks::default()).await?;
    }
    let checks = mock.check_runs();
    let checks: Vec<_> = checks
        .iter()
        .map(|one| (&*one.external_id, &*one.status, &*one.conclusion, one.annotations.len()))
        .collect();
    let expected = [
        ("run-1", "completed", "failure", 120),
        ("run-2", "completed", "cancelled", 0),
        ("run-1", "in_progress", "", 0),
    ];
    assert_eq!(checks, expected);
    Ok(())
}

#[test]
fn webhooks_of_an_app_are_accepted_and_own_checks_start_no_run() -> Result {
    let repository = json!({ "id": 7, "full_name": "acme/app" });
    let sender = json!({ "login": "ann" });
    let check = |action: &str| {
        let check_run = json!({ "name": "troupe / CI", "external_id": "run-1" });
        json!({ "action": action, "check_run": check_run, "repository": repository, "sender": sender })
    };
    let app = github::manifest("ci", "", "", "", &[]);
    let suite = |client_id: &str| {
        let suite = json!({ "head_sha": COMMIT, "app": { "client_id": client_id, "description": app["description"] } });
        json!({ "action": "rerequested", "check_suite": suite, "repository": repository, "sender": sender })
    };
    let rerun = |target| Some(RerunRequest { target, sender: "ann".to_owned() });
    for (event, body, repository_id, request) in [
        ("ping", json!({ "zen": "z", "hook": { "type": "App" } }), None, None),
        (
            "installation",
            json!({ "action": "created", "repositories": [repository], "sender": sender }),
            None,
            None,
        ),
        ("repository", json!({ "action": "renamed", "repository": repository }), Some(7), None),
        (
            "check_suite",
            json!({ "action": "completed", "check_suite": { "app": app }, "repository": repository }),
            Some(7),
            None,
        ),
        ("check_run", check("completed"), Some(7), None),
        (
            "check_run",
            check("rerequested"),
            Some(7),
            rerun(RerunTarget::Check { external_id: "run-1".to_owned() }),
        ),
        (
            "check_suite",
            suite("own"),
            Some(7),
            rerun(RerunTarget::AllChecks { commit: COMMIT.to_owned(), client_id: Some("own".to_owned()) }),
        ),
        ("check_suite", suite("other"), Some(7), None),
    ] {
        let body = body.to_string();
        let signature = fixtures::mock_forge::github_signature("secret", &body)?;
        let headers = BTreeMap::from([("x-github-event", event), ("x-hub-signature-256", &signature)]);
        let webhook = forge::receive(&headers, body.as_bytes(), "secret", 0)?;
        assert_eq!(webhook.deliveries().all, [], "{event}");
        assert_eq!(github::repository_id(&webhook.json), repository_id);
        let found = github::rerun_request(event, &webhook.json);
        assert_eq!(found.filter(|found| found.is_for_app("own")), request);
    }
    Ok(())
}

#[test]
fn app_name_fits_githubs_limit() {
    assert_eq!(github::app_name(Some(&"a".repeat(39))).len(), 34);
    assert_eq!(github::app_name(None).len(), "Troupe 123456".len());
}

#[test]
fn webhook_keeps_its_address_if_github_can_have_it() {
    for (host, expected) in [
        ("ci.example", [true, true]),
        ("10.0.0.7:7070", [false, true]),
        ("laptop", [false, true]),
        ("localhost:7070", [false, false]),
        ("127.0.1.1", [false, false]),
        ("[::1]:7070", [false, false]),
    ] {
        let url = format!("http://{host}/hook");
        let servers = ["https://api.github.com", "https://hub.example/api/v3"];
        assert_eq!(servers.map(|api| github::accepted_webhook_url(api, &url) == url), expected, "{host}");
    }
}

#[tokio::test]
async fn app_pauses_although_its_own_token_is_new_each_time() -> Result {
    let mock = MockForge::github()?;
    let stored = mock.register_application("", "")?;
    let app = App::from_pem(&client()?, &mock.api_url(), &stored.client_id, &stored.private_key)?;
    mock.limit_app(Some(120));
    assert!(matches!(app.check().await, Err(Error::RateLimited(_))));

    // The token has the time of its signing, in seconds.
    let first_second = forge_api::now_seconds();
    fixtures::wait::until("the next second", async || {
        (forge_api::now_seconds() > first_second).then_some(())
    })
    .await;
    mock.limit_app(None);
    assert!(matches!(app.check().await, Err(Error::RateLimited(_))));
    assert_eq!(mock.calls().len(), 1);
    Ok(())
}

#[tokio::test]
async fn only_the_token_for_comments_may_comment() -> Result {
    let mock = MockForge::github()?;
    let client = client()?;
    let stored = mock.register_application("", "")?;
    mock.add_repo("acme/app", "http://git/x");
    mock.set_installed("acme", true);
    let api_url = &mock.api_url();
    let app = App::from_pem(&client, api_url, &stored.client_id, &stored.private_key)?;

    for (of, may_comment) in [(TokenUse::Usual, false), (TokenUse::Comments, true)] {
        let token = app.installation_token("acme", None, of).await?;
        let api = ForgeApi { client: &client, forge: Forge::GitHub, api_url, token: &token };
        assert_eq!(api.check_comment_token("acme/app").await.is_ok(), may_comment);
        assert_eq!(api.check_status_token("acme/app").await.is_ok(), !may_comment);
    }
    Ok(())
}
