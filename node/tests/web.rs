//! The pages as a browser without JavaScript sees them. tests/chaos/tests/browser.rs uses a real one.

use fixtures::GitServer;
use reqwest::{Method, RequestBuilder, Response};
use serde_json::{Value, json};

use crate::support::{Alone, SECRET};

pub struct Browser<'a> {
    node: &'a Alone,
    http: reqwest::Client,
    pub cookie: String,
}

fn header(answer: &Response, name: &str) -> String {
    let value = answer.headers().get(name).unwrap_or_else(|| panic!("no {name} in {answer:?}"));
    value.to_str().unwrap().to_owned()
}

fn field<'a>(page: &'a str, name: &str) -> &'a str {
    page.split_once(&format!("name=\"{name}\" value=\""))
        .map_or("", |(_, rest)| rest.split('"').next().unwrap())
}

#[track_caller]
fn assert_in_order(page: &str, parts: &[&str]) {
    let mut rest = page;
    for part in parts {
        rest = rest.split_once(part).unwrap_or_else(|| panic!("no {part:?} in {rest}")).1;
    }
}

async fn token(node: &Alone, right: &str) -> (String, String) {
    let (_, made) = node.post("/v1/tokens", json!({ "name": "ann", "right": right })).await;
    ["id", "token"].map(|name| made[name].as_str().unwrap().to_owned()).into()
}

impl<'a> Browser<'a> {
    pub fn new(node: &'a Alone) -> Self {
        let http =
            reqwest::Client::builder().redirect(reqwest::redirect::Policy::none()).pool_max_idle_per_host(0);
        Self { node, http: http.build().unwrap(), cookie: String::new() }
    }

    pub async fn with_token(node: &'a Alone, secret: &str) -> Self {
        let mut browser = Self::new(node);
        // As it is pasted from a terminal.
        let answer = browser.post("/sign-in", &format!("token=+{secret}%0A")).await;
        browser.keep_cookie(&answer);
        browser
    }

    /// Goes through a sign-in with a connection whose provider asks nothing. Returns the error page if it fails.
    pub async fn with_connection(node: &'a Alone, connection: &str) -> Result<Self, String> {
        let mut browser = Self::new(node);
        let begun = browser.get(&format!("/login/{connection}")).await;
        browser.keep_cookie(&begun);
        let authorized = browser.http.get(header(&begun, "location")).send().await.unwrap();
        let done = browser.get(header(&authorized, "location").strip_prefix(&node.url("")).unwrap()).await;
        let cookies =
            done.headers().get_all("set-cookie").iter().map(|line| line.to_str().unwrap().to_owned());
        match cookies.into_iter().find(|line| line.contains("Path=/;")) {
            Some(line) => browser.cookie = line.split(';').next().unwrap().to_owned(),
            None => return Err(done.text().await.unwrap()),
        }
        Ok(browser)
    }

    /// Follows the link of `troupe connection add` to GitHub and back, and changes no field. Returns the last page.
    pub async fn create_github_app(&mut self, link: &str) -> String {
        let path = link.strip_prefix(&self.node.url("")).unwrap();
        let filled = format!("{}&{}", self.fields(path).await, path.split_once('?').unwrap().1);
        let confirmation = self.post(path, &filled).await;
        self.cookie += &format!("; {}", header(&confirmation, "set-cookie").split(';').next().unwrap());
        let page = confirmation.text().await.unwrap();
        let unescape = |text: &str| text.replace("&quot;", "\"").replace("&amp;", "&");
        let action =
            page.split("action=\"").find(|rest| rest.starts_with("http")).unwrap().split('"').next().unwrap();
        let form = url::form_urlencoded::Serializer::new(String::new())
            .append_pair("manifest", &unescape(field(&page, "manifest")))
            .finish();
        let request =
            self.http.post(unescape(action)).header("content-type", "application/x-www-form-urlencoded");
        let created = request.body(form).send().await.unwrap();
        self.page(header(&created, "location").strip_prefix(&self.node.url("")).unwrap()).await
    }

    /// Works out the secret of the session's token, which only a node could do.
    pub fn token(&self) -> String {
        use base64::Engine;
        let code = self.cookie.split_once('=').unwrap().1;
        let pad = self.node.store().state().sessions.get(&::api::auth::hash(code)).unwrap().pad.clone();
        let bytes = base64::engine::general_purpose::URL_SAFE_NO_PAD.decode(code).unwrap();
        bytes.iter().zip(pad.iter()).map(|(byte, pad)| char::from(byte ^ pad)).collect()
    }

    fn keep_cookie(&mut self, answer: &Response) {
        self.cookie = header(answer, "set-cookie").split(';').next().unwrap().to_owned();
    }

    fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.http.request(method, self.node.url(path)).header("cookie", format!("other=ü; {}", self.cookie))
    }

    pub async fn get(&self, path: &str) -> Response {
        self.request(Method::GET, path).send().await.unwrap()
    }

    pub async fn post(&self, path: &str, body: &str) -> Response {
        self.request(Method::POST, path).body(body.to_owned()).send().await.unwrap()
    }

    pub async fn page(&self, path: &str) -> String {
        let answer = self.get(path).await;
        let status = answer.status();
        let text = answer.text().await.unwrap();
        assert_eq!(status, 200, "{path}: {text}");
        text
    }

    /// The hidden fields of the form on a page.
    pub async fn fields(&self, path: &str) -> String {
        let page = self.page(path).await;
        ["csrf", "key", "version"].map(|name| format!("{name}={}", field(&page, name))).join("&")
    }

    /// Opens a form and sends it. Returns where that leads.
    pub async fn submit(&self, path: &str, more: &str) -> String {
        header(&self.post(path, &format!("{}&{more}", self.fields(path).await)).await, "location")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sign_in_leads_back_to_the_page_and_never_to_another_site() {
    let node = Alone::start().await;
    let browser = Browser::new(&node);
    let (_, secret) = token(&node, "read").await;
    let form = header(&browser.get("/runs?branch=a%26b").await, "location");
    assert!(header(&browser.get(&form).await, "content-security-policy").starts_with("default-src 'none'"));
    assert_eq!(browser.post(&form, "token=wrong").await.status(), 403);
    let body = format!("token={secret}");
    let answer = browser.post(&form, &body).await;
    assert_eq!(header(&answer, "location"), "/runs?branch=a%26b");
    let cookie = header(&answer, "set-cookie");
    assert!(cookie.ends_with("HttpOnly; SameSite=Lax") && !cookie.contains(&secret), "{cookie}");
    for next in ["//example.com", "/%5Cexample.com", "/%09/example.com", "https://example.com"] {
        assert_eq!(header(&browser.post(&format!("/sign-in?next={next}"), &body).await, "location"), "/");
    }
    let with =
        |name, value| browser.request(Method::POST, "/sign-in").header(name, value).body(body.clone()).send();
    assert_eq!(with("origin", "http://example.com").await.unwrap().status(), 403);
    assert_eq!(with("sec-fetch-site", "same-site").await.unwrap().status(), 403);
    assert!(header(&with("x-forwarded-proto", "https").await.unwrap(), "set-cookie").ends_with("; Secure"));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn links_work_once_and_sessions_end_with_sign_out_or_their_token() {
    let node = Alone::start().await;
    let (_, link) = node.post("/v1/sign-in-links", json!({})).await;
    let link = link["path"].as_str().unwrap();
    let mut browser = Browser::new(&node);
    let other = Browser::with_token(&node, &token(&node, "read").await.1).await;
    assert_eq!(other.get(link).await.status(), 409, "a link does not replace another token's session");
    let answer = browser.get(link).await;
    browser.keep_cookie(&answer);
    assert_eq!(Browser::new(&node).get(link).await.status(), 403);
    assert_eq!(browser.get("/v1/runs").await.status(), 401, "the API takes no cookie");
    assert_eq!(header(&browser.get("/sign-in?next=/queue").await, "location"), "/queue");
    let fields = browser.fields("/").await;
    let spare: Value = browser.post("/spare-link", &fields).await.json().await.unwrap();
    assert_eq!(browser.post("/sign-out", &fields).await.status(), 303);
    assert_eq!(header(&browser.get("/").await, "location"), "/sign-in");
    assert_eq!(browser.get(spare["path"].as_str().unwrap()).await.status(), 403);

    let (id, secret) = token(&node, "read").await;
    let browser = Browser::with_token(&node, &secret).await;
    assert_eq!(browser.get("/").await.status(), 200);
    node.delete(&format!("/v1/tokens/{id}")).await;
    assert_eq!(browser.get("/").await.status(), 303);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn actions_need_the_right_and_a_form_of_the_same_session() {
    let node = Alone::start().await;
    let admin = Browser::with_token(&node, &token(&node, "admin").await.1).await;
    let reader = Browser::with_token(&node, &token(&node, "read").await.1).await;
    let (_, made) =
        node.post("/v1/runs", json!({ "script": "true", "name": "<i>x", "labels": ["gpu"] })).await;
    let run = format!("/runs/{}", made["id"].as_str().unwrap());
    let cancel = format!("{run}/cancel");
    let of_reader = reader.fields("/").await;
    assert!(!reader.page(&run).await.contains(&cancel));
    for (browser, fields) in [(&reader, of_reader.as_str()), (&admin, &of_reader), (&admin, "")] {
        assert_eq!(browser.post(&cancel, fields).await.status(), 403);
    }
    assert_in_order(&reader.page("/queue").await, &["&lt;i&gt;x", "no live node has the labels gpu"]);
    for (verb, status) in [("pause", ">Paused<"), ("resume", ">Queued<"), ("cancel", ">Cancelled<")] {
        assert_eq!(admin.submit(&format!("{run}/{verb}"), "").await, run);
        assert_in_order(&admin.page(&run).await, &[status]);
    }
    let rerun = format!("{run}/rerun");
    let fields = admin.fields(&rerun).await;
    let twice = [admin.post(&rerun, &fields).await, admin.post(&rerun, &fields).await];
    assert_eq!(header(&twice[0], "location"), header(&twice[1], "location"), "a double click counts once");
    let page = admin.submit("/nodes/alone/drain", "deadline=300").await;
    assert_in_order(&admin.page(&page).await, &[">Drained<", "Drain deadline"]);
    admin.submit("/nodes/alone/undrain", "").await;
    assert_in_order(&admin.page("/nodes").await, &[">Ready<", ">Leader<"]);
    assert_in_order(&admin.page("/cluster").await, &["Members", "leader", "Actors of alone"]);
    for (path, status) in [("/runs/x", 400), ("/runs/01ARZ3NDEKTSV4RRFFQ69G5FAV", 404), ("/queue/x", 404)] {
        assert_eq!(admin.get(path).await.status(), status, "{path}");
    }
    node.stop().await;
}

const WORKFLOW: &str = r#"
name: A & B
on:
  push:
  workflow_dispatch:
    inputs:
      loud: { type: boolean, default: true }
      size: { type: number, default: 1 }
      note: { default: text }
run-name: with ${{ inputs.loud }}/${{ inputs.size }}/${{ inputs.note }}.
jobs:
  build:
    runs-on: linux
    x-troupe: { artifacts: [out] }
    steps:
      - run: echo '**bold**' | tee out >"$GITHUB_STEP_SUMMARY"; echo '::warning file=a.c,line=3::<odd>'
  deploy: { needs: build, runs-on: linux, environment: live, steps: [{ run: 'true' }] }
  tidy: { needs: deploy, if: always(), runs-on: linux, steps: [{ run: 'true' }] }
"#;

#[tokio::test(flavor = "multi_thread")]
async fn run_is_rejected_rerun_and_approved_and_the_feeds_follow() {
    let node = Alone::with(|config| config.node.slots = 2).await;
    let git = GitServer::start(WORKFLOW).unwrap();
    let (_, secret) = token(&node, "submit").await;
    let browser = Browser::with_token(&node, &secret).await;
    let stranger = Browser::new(&node);
    node.put("/v1/repos/demo", json!({ "clone_url": git.url(), "webhook_secret": SECRET })).await;
    node.put("/v1/repos/demo/environments/live", json!({ "approval": true })).await;
    let push = json!({ "ref": "refs/heads/main", "after": git.head().unwrap(), "repository": { "default_branch": "main" } });
    node.event("push", "1", &push).await;
    let is_held = |run: &Value| run["jobs"][1]["state"] == "held";
    let id = node.run_until(is_held).await["id"].as_str().unwrap().to_owned();
    let zip = format!("/attempts/{id}.0/1/artifacts.zip");
    let expected =
        ["needs approval", "waits for deploy", "&lt;odd&gt;", "a.c:3", "<strong>bold</strong>", &zip];
    assert_in_order(&browser.page(&format!("/runs/{id}")).await, &expected);
    let download = browser.get(&zip).await;
    assert_eq!(header(&download, "content-type"), "application/zip");
    assert_eq!(header(&download, "cross-origin-resource-policy"), "same-site");
    assert_eq!(stranger.get(&zip).await.status(), 303);
    assert_in_order(&browser.page(&format!("/runs/{id}/cancel")).await, &["<ul><li>tidy</li></ul>"]);

    browser.submit(&format!("/jobs/{id}.1/reject"), "").await;
    node.run_until(|run| run["outcome"] == "failed").await;
    assert_in_order(&browser.page("/badges/demo.svg").await, &["no runs"]);
    assert_eq!(stranger.get("/badges/demo.svg").await.status(), 404);
    assert_eq!(stranger.get("/cctray.xml").await.status(), 401);

    let again = browser.submit(&format!("/runs/{id}/rerun-failed"), "").await;
    node.run_until(is_held).await;
    let feed =
        stranger.request(Method::GET, "/cctray.xml").basic_auth("any", Some(&secret)).send().await.unwrap();
    assert_in_order(
        &feed.text().await.unwrap(),
        &["demo :: A &amp; B", "Building", "Unknown", &again.replace("/runs/", "")],
    );
    browser.submit(&format!("{}.1/approve", again.replace("runs", "jobs")), "").await;
    node.run_until(|run| run["outcome"] == "succeeded").await;
    assert_in_order(&browser.page(&again).await, &["rerun by ann", "reused from", "approved by ann"]);
    assert_in_order(&browser.page("/cluster").await, &["Last hour", "4 jobs finished, 0 failed"]);
    let failed = browser.page("/runs?repo=demo&branch=+main+&event=&outcome=failed").await;
    assert_in_order(&failed, &[&again, "earlier-attempt", &id]);
    node.put("/v1/repos/demo", json!({ "clone_url": git.url(), "public_badges": true })).await;
    assert_in_order(&stranger.page("/badges/demo.svg?workflow=A+%26+B").await, &["A &amp; B: passing"]);
    assert_in_order(&stranger.page("/badges/demo.svg?branch=other").await, &["no runs"]);

    let repo = browser.page("/repos/demo").await;
    let form = repo.split('"').find(|text| text.starts_with("/dispatch/")).unwrap();
    let delivery = browser.submit(form, "ref=main&input.size=2.5&input.note=").await;
    let run = node
        .run_until(|run| run["event"] == "workflow_dispatch" && (is_held(run) || run["error"].is_string()))
        .await;
    assert_eq!(run["title"], "with false/2.5/.", "{run}");
    assert!(header(&browser.get(&delivery).await, "location").ends_with(run["id"].as_str().unwrap()));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_show_the_order_of_the_queue_and_why_a_job_waits() {
    let node = Alone::with(|config| config.node.taints = vec!["spot".to_owned()]).await;
    node.post("/v1/runs", json!({ "script": "true", "name": "plain" })).await;
    let urgent = json!({ "script": "true", "name": "urgent", "priority": 50, "require": "zone == '<b>'" });
    let job = format!("/jobs/{}.0", node.post("/v1/runs", urgent).await.1["id"].as_str().unwrap());
    node.put("/v1/queue/policy", json!({ "ad_hoc": { "open_jobs": 7 } })).await;
    let reader = Browser::with_token(&node, &token(&node, "read").await.1).await;
    let queue = ["urgent", "position 1", "plain", "position 2", "ad hoc jobs", "2 of 7"];
    assert_in_order(&reader.page("/queue").await, &queue);
    let why =
        ["ad hoc jobs, weight 1", "wait bound: 50m", "/nodes/alone", "does not match `zone == '&lt;b&gt;'`"];
    assert_in_order(&reader.page(&job).await, &why);
    assert_in_order(&reader.page("/nodes/alone").await, &["Pool", "default", "Taints", "spot", "os=linux"]);
    node.stop().await;
}

#[tokio::test]
async fn unknown_path_gives_browsers_a_page_and_programs_json() {
    let node = Alone::start().await;
    for (path, accept, kind) in [
        ("/typo", "text/html,*/*", "text/html"),
        ("/typo", "*/*", "+json"),
        ("/v1/typo", "text/html", "+json"),
    ] {
        let answer = node.http.get(node.url(path)).header("accept", accept).send().await.unwrap();
        assert!(answer.status() == 404 && header(&answer, "content-type").contains(kind), "{path} {accept}");
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_work_below_the_path_of_the_public_url() {
    let node = Alone::with(|config| config.http.public_url = "https://example.com/ci/".to_owned()).await;
    let http = reqwest::Client::builder().redirect(reqwest::redirect::Policy::none()).build().unwrap();
    let answer = http.get(node.url("/ci/runs")).send().await.unwrap();
    assert_eq!(answer.headers()["location"], "/ci/sign-in?next=%2Fruns");
    let form = http.post(node.url("/ci/sign-in?next=%2Fruns")).header("origin", "https://example.com");
    let form = form.header("content-type", "application/x-www-form-urlencoded");
    let answer = form.body(format!("token={}", node.token)).send().await.unwrap();
    assert_eq!(answer.headers()["location"], "/ci/runs");
    let (cookie, attributes) = answer.headers()["set-cookie"].to_str().unwrap().split_once(';').unwrap();
    assert!(attributes.contains("Path=/ci;"), "{attributes}");
    // A proxy may or may not remove the prefix.
    for path in ["/ci", "/ci/runs", "/nodes/alone", "/ci/nothing"] {
        let request = http.get(node.url(path)).header("cookie", cookie).header("accept", "text/html");
        let page = request.send().await.unwrap().text().await.unwrap();
        let links = Vec::from_iter(page.split("=\"/").skip(1));
        assert!(links.len() > 3 && links.iter().all(|link| link.starts_with("ci/")), "{path}: {page}");
    }
    assert_eq!(node.get("/ci/v1/runs").await.0, 200);
    node.stop().await;
}
