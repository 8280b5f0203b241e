//! Tests the calls to Gitea.

use domain::Right;
use fixtures::{CannedServer, Result};
use forge::Forge;
use forge_api::ForgeApi;
use serde_json::{Value, json};

use super::{client, rights};

fn repo(name: &str, owner_visibility: &str, permissions: &Value) -> Value {
    json!({
        "id": 1,
        "owner": { "id": 2, "login": "acme", "username": "acme", "visibility": owner_visibility },
        "full_name": name,
        "clone_url": "http://git/x",
        "default_branch": "main",
        "private": false,
        "permissions": permissions,
    })
}

#[tokio::test]
async fn repository_is_public_only_if_its_owner_and_the_forge_are() -> Result {
    let server = CannedServer::start()?;
    let client = client()?;
    let api = ForgeApi { client: &client, forge: Forge::Gitea, api_url: &server.url(), token: "t" };
    let repos = json!([
        repo("acme/open", "public", &json!({ "admin": false, "push": true, "pull": true })),
        repo("acme/limited", "limited", &json!({ "admin": false, "push": false, "pull": true })),
        repo("acme/only-issues", "private", &json!({ "admin": false, "push": false, "pull": false })),
    ]);
    server.set("GET /user/repos", 200, &[("x-total-count", "3")], &repos);
    for (anonymous_code, expected) in [(200, [true, false]), (403, [false, false])] {
        server.set("GET /version", anonymous_code, &[], &json!({}));
        let repos = api.own_repos().await?;
        assert_eq!(rights(&repos), [("acme/open", Some(Right::Submit)), ("acme/limited", Some(Right::Read))]);
        assert_eq!([repos[0].is_public, repos[1].is_public], expected);
    }
    Ok(())
}

#[tokio::test]
async fn list_without_links_is_read_up_to_its_count() -> Result {
    let server = CannedServer::start()?;
    let client = client()?;
    let api = ForgeApi { client: &client, forge: Forge::Forgejo, api_url: &server.url(), token: "t" };
    for (page, name) in [(1, "Acme"), (2, "b")] {
        let request = format!("GET /user/orgs?limit=100&page={page}");
        server.set(&request, 200, &[("x-total-count", "2")], &json!([{ "id": page, "name": name }]));
    }
    server.set(
        "GET /user/teams",
        200,
        &[],
        &json!([{ "name": "Devs", "organization": { "id": 1, "name": "Acme" } }]),
    );
    assert_eq!(Vec::from_iter(api.organizations().await?.into_keys()), ["acme", "acme/devs", "b"]);
    Ok(())
}

#[tokio::test]
async fn feed_gives_the_pushes_after_a_time_with_stable_keys() -> Result {
    let server = CannedServer::start()?;
    let client = client()?;
    let api = ForgeApi { client: &client, forge: Forge::Gitea, api_url: &server.url(), token: "t" };
    let [zero, a, b, tag] = ["0", "a", "b", "c"].map(|digit| digit.repeat(40));
    let content = |before: &str, after: &str, head: &str| {
        let range = format!("acme/app/compare/{before}...{after}");
        json!({ "Commits": null, "HeadCommit": { "Sha1": head, "Message": "Fix it\n" }, "CompareURL": range })
            .to_string()
    };
    let entry = |id: u64, op_type: &str, ref_name: &str, content: &str| {
        json!({
            "id": id, "op_type": op_type, "ref_name": ref_name, "content": content, "user_id": 5, "act_user_id": 5,
            "act_user": { "login": "ann" }, "created": format!("1970-01-01T01:01:0{id}+01:00"),
        })
    };
    let mut watchers_copy = entry(7, "commit_repo", "refs/heads/main", &content(&a, &b, &b));
    watchers_copy["user_id"] = 6.into();
    let feed = json!([
        watchers_copy,
        entry(6, "delete_branch", "refs/heads/topic", ""),
        entry(5, "push_tag", "refs/tags/v1", &content(&zero, &tag, &b)),
        entry(4, "commit_repo", "refs/heads/main", &content(&a, &b, &b)),
        entry(3, "commit_repo", "refs/heads/topic", &content(&a, &b, &b)),
        entry(2, "commit_repo", "refs/heads/topic", ""),
        entry(1, "commit_repo", "refs/heads/main", &content(&zero, &a, &a)),
    ]);
    server.set("GET /repositories/1", 200, &[], &repo("acme/app", "public", &Value::Null));
    server.set("GET /repos/acme/app/activities/feeds", 200, &[], &feed);

    let pushes = api.recent_pushes(1, 62).await?;
    let seen: Vec<_> = pushes
        .iter()
        .map(|push| {
            (
                push.at_seconds,
                &*push.delivery.event.git_ref,
                &*push.delivery.event.before,
                &push.delivery.event.commit,
            )
        })
        .collect();
    assert_eq!(
        seen,
        [(63, "refs/heads/topic", "", &b), (64, "refs/heads/main", &*a, &b), (65, "refs/tags/v1", "", &b)]
    );
    let delivery = &pushes[1].delivery;
    assert_eq!(
        (&*delivery.key, &*delivery.event.sender, &*delivery.event.title),
        ("gitea:feed-1-4", "ann", "Fix it")
    );

    server.set("GET /repositories/1", 200, &[], &repo("acme/app", "limited", &Value::Null));
    assert_eq!(api.recent_pushes(1, 63).await?[0].delivery.digest, delivery.digest);
    Ok(())
}
