//! Three peers need no load balancer, and one silent server delays no other.

use fixtures::wait::until;
use fixtures::{MockForge, PrivateGit};
use reqwest::Method;
use serde_json::{Value, json};
use testbed::cluster::{Cluster, Plan};

use crate::init_and_join::Machine;
use crate::support::TROUPE;
use crate::trust_support::Team;

const WORKFLOW: &str = "on: push\njobs: { test: { runs-on: linux, steps: [run: 'true'] } }";

async fn three_peers() -> Cluster {
    let cluster = Cluster::start_with(&Plan { binary: Some(TROUPE.into()), ..Plan::fake(3) }).await;
    cluster.agreed().await;
    until("each peer has announced its URL", async || {
        let answer = cluster.nodes[0]
            .request(Method::GET, "/v1/nodes")
            .header(api::URLS_HEADER, "true")
            .send()
            .await
            .ok()?;
        (answer.headers().get(api::URLS_HEADER)?.to_str().ok()?.split(' ').count() == 3).then_some(())
    })
    .await;
    cluster
}

async fn put(cluster: &Cluster, path: &str, body: Value) {
    let answer = cluster.nodes[0].request(Method::PUT, path).json(&body).send().await.unwrap();
    assert!(answer.status().is_success(), "{}", answer.text().await.unwrap());
}

/// Connects the forge through the first peer, and enables a repository.
async fn connect(cluster: &Cluster, forge: &MockForge, mut connection: Value) -> (u64, PrivateGit) {
    let git = PrivateGit::named("acme/app", WORKFLOW, "", "").unwrap();
    let id = forge.add_repo("acme/app", &git.url());
    forge.set_head(id, "main", &git.commit("README", "").unwrap()).unwrap();

    connection["url"] = forge.url().into();
    connection["groups"] = json!(["acme"]);
    put(cluster, "/v1/connections/forge", connection).await;
    put(cluster, "/v1/connections/forge/repos/acme/app", Value::Null).await;
    (id, git)
}

/// Returns where a browser is sent that begins a sign-in at this peer.
async fn sign_in_target(cluster: &Cluster, peer: usize) -> String {
    let browser = reqwest::Client::builder().redirect(reqwest::redirect::Policy::none()).build().unwrap();
    let answer = browser.get(format!("{}/login/forge", cluster.nodes[peer].url())).send().await.unwrap();
    answer.headers()["location"].to_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn push_reaches_the_cluster_without_its_first_peer_and_starts_one_run() {
    let mut cluster = three_peers().await;
    let forge = MockForge::gitlab().unwrap();
    forge.add_administrator("bot");
    forge.set_member("acme", "bot", Some(fixtures::mock_forge::Role::Admin));
    let (id, git) =
        connect(&cluster, &forge, json!({ "kind": "gitlab", "token": forge.personal_token("bot") })).await;
    // Two peers that do the same work at once must not leave two webhooks for one address.
    let enable = async |peer: usize| {
        let answer =
            cluster.nodes[peer].request(Method::PUT, "/v1/connections/forge/repos/acme/app").send().await;
        answer.unwrap().status().is_success()
    };
    assert!(futures::future::join_all([1, 2].map(enable)).await.contains(&true));
    until("each peer has a webhook", async || (forge.hooks().len() == 3).then_some(())).await;

    cluster.nodes[0].kill();
    cluster.leader().await;
    let commit = git.commit("change", "").unwrap();
    let mut codes = forge.push(id, "main", &commit, "bot").unwrap();
    codes.retain(|code| (200..300).contains(code));
    assert_eq!(codes.len(), 2);

    until("the forge has a status", async || forge.statuses().pop()).await;
    let list = async |path| cluster.nodes[1].get(path).await["items"].as_array().cloned().unwrap();
    // The leader may add a delivery of the same commit that only reads the triggers.
    let are_expanded = async || list("/v1/deliveries").await.iter().all(|one| one["state"] == "expanded");
    until("the push has a run", async || list("/v1/runs").await.pop()).await;
    until("all deliveries are expanded", async || are_expanded().await.then_some(())).await;
    assert_eq!(list("/v1/runs").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn app_follows_the_peers_and_health_says_what_sign_in_depends_on() {
    let mut cluster = three_peers().await;
    let forge = MockForge::github().unwrap();
    let first = cluster.nodes[0].url();
    let urls =
        ["/login/forge/callback", "/v1/connections/forge/webhook"].map(|path| format!("{first}{path}"));
    let app = forge.register_application(&urls[0], &urls[1]).unwrap();
    forge.set_installed("acme", true);
    let connection = json!({
        "kind": "github", "client_id": app.client_id, "client_secret": app.client_secret,
        "private_key": app.private_key, "webhook_secret": app.webhook_secret,
    });
    let (id, git) = connect(&cluster, &forge, connection).await;

    let health = cluster.nodes[1].health_with("sign-in with forge depends on node-1").await;
    assert!(health.out.contains("may stop if a peer fails"), "{}", health.out);
    assert!(sign_in_target(&cluster, 1).await.starts_with(&first));
    let all = Vec::from_iter(cluster.nodes.iter().map(testbed::node::Node::url));
    put(&cluster, "/v1/connections/forge", json!({ "sign_in_urls": all })).await;
    cluster.nodes[1].health_with("1 more voter may fail").await;

    for peer in 0..3 {
        cluster.nodes[peer].kill();
        let commit = git.commit("change", &peer.to_string()).unwrap();
        let pushed_at = std::time::Instant::now();
        let codes = forge.push(id, "main", &commit, "ann").unwrap();
        let check = async || forge.check_runs().into_iter().find(|one| one.commit == commit);
        until("the commit has a check", check).await;
        println!("node-{} is dead: webhook {codes:?}, first check after {:?}", peer + 1, pushed_at.elapsed());

        let other = (peer + 1) % 3;
        assert!(peer > 0 || codes == [0], "the first webhook goes to the dead peer");
        assert!(sign_in_target(&cluster, other).await.starts_with(&forge.url()));
        cluster.start_node(peer);
        cluster.nodes[other].health_with("1 more voter may fail").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_server_is_named_and_delays_no_poll_of_another() {
    let team = Team::start(WORKFLOW, crate::shells::configure).await;
    // The kernel completes the connections, and nobody answers.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let server = silent.local_addr().unwrap().to_string();
    // Each answer waits for the first poll.
    let register = async |number| {
        let body = json!({ "clone_url": format!("http://{server}/old/r{number}"), "poll_seconds": 5 });
        let command = team.node.put(&format!("/v1/repos/old/r{number}"), body).await;
        assert!(command.0.is_success(), "{}", command.1);
    };
    futures::future::join_all((0..17).map(register)).await;

    team.register("team/demo", json!({ "poll_seconds": 5 })).await;
    let is_listed =
        |state: &cluster_state::ClusterState| state.repos.iter().any(|(id, _)| state.has_seen_all_refs(*id));
    team.node.until_state("the sound server is polled", is_listed).await;
    let words = format!("{server} does not answer");
    team.node
        .get_until("/v1/health", "health names the server", |health| health.to_string().contains(&words))
        .await;
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn job_that_only_a_drained_node_could_take_is_a_finding() {
    let team = Team::start(WORKFLOW, crate::shells::configure).await;
    team.set("drain alone").await;
    let submitted = team.cli("submit true").await;
    assert!(submitted.stderr.contains("all nodes are drained"), "{}", submitted.text());

    let health = team.cli("health").await;
    assert!(health.code == 1 && health.text().contains("no node can take 1 queued job"), "{}", health.text());
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_settings_apply_without_a_restart_and_keep_their_secrets() {
    let team = Team::start(WORKFLOW, crate::shells::configure).await;
    let mail = fixtures::MailServer::start().unwrap();
    let bucket = fixtures::BucketServer::gcs().unwrap();
    let set = json!({
        "http.public_url": "https://ci.example.com/", "queue.retention_hours": "87600",
        "mail.url": mail.url(), "mail.from": "ci@example.com",
        "storage.bucket": bucket.url, "storage.bucket_options": toml::to_string(&bucket.options).unwrap(),
    });
    let (status, answer) = team.node.put("/v1/cluster/config", json!({ "set": set })).await;
    assert_eq!(status, 200, "{answer}");

    team.set("notify add all --mail ann@example.com").await;
    team.set("notify test all").await;
    assert!(format!("{:?}", mail.received(1).unwrap()).contains("https://ci.example.com"));
    team.push("refs/heads/main").await;
    let is_in_bucket = |state: &cluster_state::ClusterState| {
        state.copies.iter().any(|(_, copies)| copies.places.contains(&domain::CopyLocation::Bucket))
    };
    team.node.until_state("the log is in the bucket", is_in_bucket).await;
    assert_eq!(team.node.store().state().default_artifact_days(), None);

    for (words, cause) in [
        ("cluster unset storage.bucket", "only copies"),
        ("cluster set queue.log_days=many", "whole number"),
        ("cluster set runner.mirrors=hub.example.com", "REGISTRY=MIRROR"),
        ("cluster set network.cas=/etc/ca.pem", "--file network.cas=FILE"),
        ("cluster set image.apt_mirror=mirror.example.com", "http or https URL"),
        ("cluster set actions.sources=acme=https://me:secret@example.com", "has a login"),
        ("cluster set runner.default_image=", "name of an image"),
        ("cluster set image.base=http://example.com/ubuntu", "name of an image"),
        ("cluster set queue.log_days=0", "troupe cluster unset"),
        ("cluster set http.public_url=http://127.0.0.1:1", "nothing listens"),
        ("cluster set backup.keep=0", "1 to 1000"),
        ("cluster set raft.election_ms=900", "each node's file"),
        ("cluster set mail.url=mail.example.com", "smtps://"),
    ] {
        let refused = team.cli(words).await;
        assert!(refused.code != 0 && refused.stderr.contains(cause), "{words}: {}", refused.text());
    }

    for (name, typed, shown) in [
        ("runner.mirrors", "docker.io=127.0.0.1:1/hub", "docker.io=127.0.0.1:1/hub"),
        ("runner.images", "b.1=two:2,a=one", "a=one, b.1=two:2"),
        ("image.packages", "graphviz,jq", r#"["graphviz", "jq"]"#),
        ("image.bases", "ubuntu-22.04=own:22", r#"{ "ubuntu-22.04" = "own:22" }"#),
        ("image.refresh_days", "30", "30"),
    ] {
        let answer = team.set(&format!("cluster set {name}={typed}")).await;
        assert!(answer.contains(shown) && answer.contains("stored"), "{answer}");
        assert!(team.set("cluster config").await.contains(shown));
        assert!(!team.set(&format!("cluster unset {name}")).await.contains(shown));
    }

    let shown = [team.set("cluster config").await, team.text("/v1/audit").await].concat();
    assert!(shown.contains("storage.bucket_options=***"), "{shown}");
    assert!(bucket.options.keys().all(|option| !shown.contains(option)), "{shown}");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_setting_applies_while_a_peer_is_dead() {
    let mut cluster = three_peers().await;
    cluster.nodes[2].kill();
    cluster.leader().await;
    put(&cluster, "/v1/cluster/config", json!({ "set": { "storage.replicas": "1" } })).await;
    assert_eq!(cluster.nodes[1].get("/v1/storage").await["replicas"], 1);

    put(&cluster, "/v1/cluster/config", json!({ "set": { "http.public_url": cluster.nodes[2].url() } }))
        .await;
    let refused = cluster.nodes[0].cli(&["cluster", "remove", "node-3", "--yes"]);
    assert!(refused.err.contains("http.public_url"), "{}", refused.err);
}

#[tokio::test(flavor = "multi_thread")]
async fn value_that_does_not_fit_one_file_blocks_no_other_setting() {
    let mut cluster = three_peers().await;
    put(&cluster, "/v1/cluster/config", json!({ "set": { "queue.log_days": "6", "mail.url": "smtps://127.0.0.1:1", "mail.from": "ci@example.com" } })).await;
    cluster.nodes[2].kill();
    cluster.nodes[2].environment.push(("TROUPE_QUEUE__RETENTION_HOURS", "48".into()));
    cluster.start_node(2);
    cluster.nodes[0].health_with("queue.log_days is 6").await;

    let shown = cluster.nodes[2].cli(&["cluster", "set", "backup.keep=6"]).expect_success();
    assert!(shown.contains("stored"), "{shown}");
    assert!(cluster.nodes[2].cli(&["cluster", "config"]).expect_success().contains("ci@example.com"));
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_becomes_three_with_mail_a_bucket_and_an_address_without_an_editor_or_a_restart() {
    let mut machines = [1, 2, 3].map(Machine::new);
    let tokens = machines[0].start("init --name n1").await["join_tokens"].take();
    for number in [1, 2] {
        let token = tokens[number - 1].as_str().unwrap();
        machines[number].start(&format!("join {token} --name n{}", number + 1)).await;
    }
    let first = &machines[0];
    let output = async |words: &str| {
        let done = first.run(words).await;
        assert_eq!(done.code, 0, "{words}: {}", done.stderr);
        done.text()
    };

    let mail = fixtures::MailServer::start().unwrap();
    let bucket = fixtures::BucketServer::gcs().unwrap();
    // The machines have a dead proxy in their variables.
    let direct = "proxy_url = 'http://127.0.0.1:1'\nproxy_excludes = '127.0.0.1'\n";
    std::fs::write(first.path("options"), toml::to_string(&bucket.options).unwrap() + direct).unwrap();
    output(&format!("cluster set mail.url={} mail.from=ci@example.com", mail.url())).await;
    output(&format!("cluster set storage.bucket={} --file storage.bucket_options=options", bucket.url)).await;
    output("cluster set http.public_url=https://ci.example.com").await;
    output("notify add all --mail ann@example.com").await;

    let token = output("token create third --right admin").await;
    output(&format!("notify test all --addr http://{}:7070 --token {}", machines[2].ip, token.trim())).await;
    assert!(format!("{:?}", mail.received(1).unwrap()).contains("https://ci.example.com"));
    output("submit --require name==n2 --follow echo").await;
    let list = format!("{}/output?list-type=2&prefix=ci", bucket.options["endpoint"]);
    until("the log is in the bucket", async || {
        let request = egress::http::for_downloads()
            .no_proxy()
            .build()
            .unwrap()
            .get(&list)
            .bearer_auth(&bucket.options["bearer_token"]);
        request.send().await.unwrap().text().await.unwrap().contains("<Key>").then_some(())
    })
    .await;
    for machine in &mut machines {
        machine.kill().await;
    }
}
