//! Stores who may do what: connections, people, roles, policies, and the limits of secrets and environments.

use fixtures::mock_forge::{MockForge, Role};
use reqwest::Method;
use serde_json::{Value, json};

use super::Fill;

impl Fill {
    pub(super) async fn teams(&self, round: u32) {
        let put = async |path: &str, body: Value| self.change(Method::PUT, path, &body).await;
        let connection = format!("forge-{round}");
        let group = format!("team-{round}");
        let person = format!("ada-{round}");
        let repo = format!("{group}/app");
        let forge = MockForge::gitlab().unwrap();
        forge.add_administrator("bot");
        forge.set_member(&group, "bot", Some(Role::Admin));
        forge.add_user(&person);
        forge.set_member(&group, &person, Some(Role::Admin));
        forge.add_repo(&repo, &format!("{}/{repo}.git", forge.url()));
        let token = forge.personal_token("bot");
        let settings = json!({ "kind": "gitlab", "url": forge.url(), "token": token, "groups": [group] });
        put(&format!("/v1/connections/{connection}"), settings).await;
        put(&format!("/v1/connections/{connection}/repos/{repo}"), json!({})).await;
        forge.sign_in_as(&person);
        self.choose_mail(&self.sign_in(&connection).await).await;
        let moving = format!("{group}/moving");
        forge.add_repo(&moving, &format!("{}/{moving}.git", forge.url()));
        put(&format!("/v1/connections/{connection}/migrations/{moving}"), json!({ "shadow": true })).await;

        let prefix = format!("{group}/*");
        put(&format!("/v1/roles/maintainer/{person}"), json!({ "repos": [prefix] })).await;
        put(&format!("/v1/roles/operator/group:{connection}:{group}"), json!({})).await;
        put(&format!("/v1/visibility/keyed-{round}"), json!({ "public": true })).await;
        let limits = json!({ "refs": ["main"], "events": ["push"], "workflows": ["ci.yml"] });
        let limited = json!({ "value": "within limits", "limits": limits });
        put(&format!("/v1/repos/{prefix}/secrets/SHARED"), limited.clone()).await;
        put(&format!("/v1/repos/{prefix}/variables/TEAM"), json!({ "value": group })).await;
        put(&format!("/v1/repos/demo/secrets/LIMITED_{round}"), limited).await;
        let guarded =
            json!({ "approval": true, "refs": ["main"], "wait_seconds": 60, "reviewers": [person] });
        put(&format!("/v1/repos/{repo}/environments/guarded"), guarded).await;
        put(&format!("/v1/repos/{repo}/variables/PLACE?environment=guarded"), json!({ "value": "north" }))
            .await;
        let policy = json!({ "events": ["push"], "actions": ["actions/*"], "pinned": true,
            "permissions": { "contents": "read" }, "report_only": round == 2 });
        put(&format!("/v1/policies/{prefix}"), policy).await;
        let token = json!({ "name": format!("limited {round}"), "right": "submit", "repos": [prefix] });
        self.change(Method::POST, "/v1/tokens", &token).await;
    }

    /// Follows the redirects of a sign-in as a browser does. Returns its cookies.
    async fn sign_in(&self, connection: &str) -> String {
        let http = reqwest::Client::builder().redirect(reqwest::redirect::Policy::none()).build().unwrap();
        let header =
            |answer: &reqwest::Response, name: &str| answer.headers()[name].to_str().unwrap().to_owned();
        let begun =
            http.get(format!("{}/login/{connection}", self.cluster.nodes[0].url())).send().await.unwrap();
        let cookie = header(&begun, "set-cookie").split(';').next().unwrap().to_owned();
        let authorized = http.get(header(&begun, "location")).send().await.unwrap();
        let done = http.get(header(&authorized, "location")).header("cookie", cookie).send().await.unwrap();
        assert!(done.status().as_u16() < 400, "{}", done.text().await.unwrap());
        let cookies = done.headers().get_all("set-cookie").iter();
        Vec::from_iter(cookies.filter_map(|cookie| cookie.to_str().ok()?.split(';').next())).join("; ")
    }

    async fn choose_mail(&self, cookies: &str) {
        let http = reqwest::Client::new();
        let url = format!("{}/account/mail", self.cluster.nodes[0].url());
        let page = http.get(&url).header("cookie", cookies).send().await.unwrap().text().await.unwrap();
        let csrf = page.split_once(r#"name="csrf" value=""#).unwrap().1.split('"').next().unwrap();
        let request = http
            .post(url)
            .header("cookie", cookies)
            .header("content-type", "application/x-www-form-urlencoded");
        let saved = request
            .body(format!("csrf={csrf}&address=ada%40example.com&on_failure=on"))
            .send()
            .await
            .unwrap();
        assert_eq!(saved.url().path(), "/account");
    }
}
