//! Sends each request of the workers' protocol for something that belongs to another node.

use std::collections::BTreeSet;
use std::time::Duration;

use actors::gateway::{Rejection, WorkerHeartbeat};
use domain::{AttemptId, Outcome, Reply, RepoId, TrustLevel};
use fixtures::PrivateGit;
use fixtures::wait::Wait;
use git::{RelayRequest, RelayedObject};
use node::server::{RunningNode as _, Worker};
use raft_store::replica::Replica as _;
use raft_store::{JoinTicket, JoiningNode, ProposeError};
use replication::bulk::{BulkRequest, FetchError, Peers as _};
use serde_json::json;
use state_machine::{AttemptReport, Command, Progress};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use transport::Protocol;
use workers::protocol::Purpose;
use workers::requests::{self, Call, Request};

use crate::project_support::assert_has;
use crate::support::{Alone, SECRET, read, sign};

const WORKFLOW: &str = "on: push
permissions: { id-token: write }
jobs:
  test:
    runs-on: NAME
    steps:
      - run: echo NAME >file; test -n '${{ secrets.USED }}'
      - uses: actions/upload-artifact@v4
        with: { path: file }
      - uses: actions/cache/save@v4
        with: { key: NAME, path: file }
      - run: sleep 300
";

/// A private repository whose job runs on a worker of its own.
struct Tenant {
    git: PrivateGit,
    worker: Worker,
    repo: RepoId,
    attempt: AttemptId,
}

struct Cluster {
    peer: Alone,
    own: Tenant,
    other: Tenant,
}

impl Tenant {
    async fn start(peer: &Alone, name: &str) -> Self {
        let git = PrivateGit::start(&WORKFLOW.replace("NAME", name), "ann", "password").unwrap();
        let worker = peer
            .add_worker(name, |config| (config.node.slots, config.node.labels) = (1, vec![name.to_owned()]))
            .await;
        peer.put(
            &format!("/v1/repos/{name}"),
            json!({ "clone_url": git.url(), "webhook_secret": SECRET, "token": "ann:password" }),
        )
        .await;
        for secret in ["USED", "UNUSED"] {
            peer.put(
                &format!("/v1/repos/{name}/secrets/{secret}"),
                json!({ "value": format!("value of {secret}") }),
            )
            .await;
        }
        let push = json!({ "ref": "refs/heads/main", "after": git.commit("a", name).unwrap() }).to_string();
        assert!(
            read(peer.hook(name, &push, name, "push", Some(&sign(SECRET, &push))).await).await.0.is_success()
        );
        let has_cache = async || (!worker.uplink.state().caches.is_empty()).then_some(());
        Wait::long("the worker knows of a cache").on(worker.uplink.applied()).until(has_cache).await;
        let state = worker.uplink.state();
        Self {
            git,
            repo: *state.repos.first().unwrap().0,
            attempt: *state.attempts.first().unwrap().0,
            worker,
        }
    }
}

impl Cluster {
    async fn start() -> Self {
        let peer =
            Alone::with_worker(|config| config.http.public_url = "http://127.0.0.1:1".to_owned()).await;
        let own = Box::pin(Tenant::start(&peer, "own")).await;
        let other = Box::pin(Tenant::start(&peer, "foreign")).await;
        Self { peer, own, other }
    }

    async fn cancel_jobs(&self) {
        for tenant in [&self.own, &self.other] {
            self.peer.post(&format!("/v1/runs/{}/cancel", tenant.attempt.job.run), json!({})).await;
        }
        self.peer.until_state("no job is open", |state| state.open_jobs == 0).await;
    }

    async fn stop(self) {
        self.cancel_jobs().await;
        self.own.worker.stop().await;
        self.other.worker.stop().await;
        self.peer.stop().await;
    }

    async fn assert_denied(&self, call: impl Call + std::fmt::Debug) {
        let error = self.own.worker.uplink.call(call.clone()).await.err();
        assert!(
            matches!(&error, Some(ProposeError::Denied { why }) if !why.contains("decode")),
            "{call:?}: {error:?}"
        );
    }

    async fn assert_nothing_is_given_for(&self, attempt: AttemptId) {
        self.assert_denied(requests::Secrets { attempt }).await;
        self.assert_denied(requests::ForgeToken { attempt }).await;
        self.assert_denied(requests::JobToken { attempt }).await;
        let [method, api_url, path, query] =
            ["GET", "", "/repos/team/demo/actions/runs", ""].map(str::to_owned);
        let request = job_context::run_api::RunRequest { method, api_url, path, query };
        self.assert_denied(requests::ReadRuns { attempt, request }).await;
        self.assert_denied(requests::IdentityToken { attempt, audience: None }).await;
        self.assert_denied(requests::IncludeRun { attempt, run: attempt.job.run.to_string() }).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_reach_only_the_workers_open_attempts() {
    let cluster = Cluster::start().await;
    let Cluster { peer, own, other } = &cluster;
    let uplink = &cluster.own.worker.uplink;
    let secrets = uplink.call(requests::Secrets { attempt: own.attempt }).await.unwrap();
    assert_eq!(Vec::from_iter(secrets.all().into_keys()), ["USED"]);
    let token = uplink.call(requests::IdentityToken { attempt: own.attempt, audience: None }).await.unwrap();
    assert_eq!(token.split('.').count(), 3);
    let request_of = |name: &str| requests::Certificate {
        signing_request: std::fs::read_to_string(peer.data_dir().with_file_name(name).join("request.pem"))
            .unwrap(),
    };
    assert_has(&uplink.call(request_of("own")).await.unwrap().0, &["BEGIN CERTIFICATE"]);
    cluster.assert_nothing_is_given_for(other.attempt).await;

    let boot = peer.store().state().nodes.get(&other.worker.node).unwrap().boot;
    let heartbeat = WorkerHeartbeat { boot, holdings: Vec::new(), slots: 0 };
    let more: [Request; 9] = [
        requests::Heartbeat { heartbeat, obstacles: Vec::new() }.into(),
        requests::Propose {
            command: Box::new(state_machine::RemoveWorker { node: other.worker.node }.into()),
        }
        .into(),
        requests::IncludeRun { attempt: own.attempt, run: other.attempt.job.run.to_string() }.into(),
        requests::CatchUp {}.into(),
        requests::RevokeForgeToken { token: "unknown".to_owned() }.into(),
        requests::RevokeJobToken { repo: own.repo, token: "unknown".to_owned() }.into(),
        requests::Repositories {}.into(),
        requests::Time { clock_error_millis: 0 }.into(),
        request_of("foreign").into(),
    ];
    for request in more {
        // A new request does not compile until it is listed here.
        match request {
            Request::Heartbeat(call) => {
                let answer = uplink.call(call).await.unwrap();
                // The worker's real heartbeat may replace this one.
                assert!(matches!(answer, Err(Rejection::NotRegistered | Rejection::NotLeader)), "{answer:?}");
            }
            Request::IncludeRun(call) => uplink.call(call).await.unwrap(),
            Request::CatchUp(call) => uplink.call(call).await.unwrap(),
            Request::RevokeForgeToken(call) => cluster.assert_denied(call).await,
            Request::RevokeJobToken(call) => uplink.call(call).await.unwrap(),
            Request::Time(call) => assert!(uplink.call(call).await.unwrap().is_some()),
            Request::Repositories(call) => {
                assert_eq!(uplink.call(call).await, Ok(BTreeSet::from([own.repo, other.repo])));
            }
            Request::Propose(call) => cluster.assert_denied(call).await,
            Request::Certificate(call) => cluster.assert_denied(call).await,
            Request::Secrets(_)
            | Request::ForgeToken(_)
            | Request::JobToken(_)
            | Request::ReadRuns(_)
            | Request::IdentityToken(_) => {
                unreachable!("they were sent above")
            }
        }
    }
    let view = uplink.state();
    assert!(!String::from_utf8_lossy(&codec::encode(&*view).unwrap()).contains("foreign"));
    assert_eq!([view.repos.len(), view.runs.len(), view.artifacts.len(), view.caches.len()], [1; 4]);
    assert!(
        view.tokens.is_empty()
            && job_context::job_secrets::stored_secrets(&view).all(|secret| secret.sealed.is_empty())
    );

    cluster.cancel_jobs().await;
    cluster.assert_nothing_is_given_for(own.attempt).await;
    assert!(uplink.state().repos.is_empty() && uplink.state().jobs.is_empty());
    Box::pin(cluster.stop()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn proposals_change_only_the_workers_own_jobs() {
    let cluster = Cluster::start().await;
    let Cluster { own, other, .. } = &cluster;
    let state = cluster.peer.store().state();
    let me = own.worker.node;
    let attempt = other.attempt;
    let fence_of = |attempt| state.attempts.get(&attempt).unwrap().fence;
    let [own_cache, cache] = [own.repo, other.repo]
        .map(|repo| domain::CacheEntry { node: me, ..state.caches_of(repo).next().unwrap().1.clone() });
    let fence = fence_of(attempt);
    let pack = state.artifacts_of(attempt).next().unwrap().1.pack;
    let artifact = |attempt, node| state_machine::PutArtifact {
        attempt,
        fence: fence_of(attempt),
        node,
        name: "new".into(),
        upload: 99,
        pack: pack.into(),
        overwrite: true,
        retention_days: None,
        quota: None,
    };
    let save = |repo, entry| Command::from(state_machine::PutCache { repo, entry, max_bytes: u64::MAX });
    let mut commands = vec![
        save(other.repo, own_cache.clone()),
        state_machine::SetDrain { node: other.worker.node, drain: true, until: None, boot: None }.into(),
        save(own.repo, domain::CacheEntry { scope: "refs/heads/release".to_owned(), ..own_cache.clone() }),
        save(own.repo, domain::CacheEntry { trust: Some(TrustLevel::Fork).into(), ..own_cache }),
        state_machine::UseCache {
            repo: other.repo,
            scope: cache.scope.clone(),
            key: cache.key.clone(),
            version: cache.version,
        }
        .into(),
    ];
    for node in [me, other.worker.node] {
        let report = AttemptReport { attempt, fence, node, what: Progress::finished(Outcome::Succeeded, "") };
        commands.extend::<[Command; _]>([
            report.clone().into(),
            state_machine::FinishAttempt {
                report: report.into(),
                log: None,
                copies: Vec::new(),
                warning: String::new(),
            }
            .into(),
            state_machine::FreeSlot { attempt, fence, node }.into(),
            state_machine::KeepAttempt { attempt, fence, node }.into(),
            state_machine::DeleteArtifact { attempt, fence, node, name: "artifact".into() }.into(),
            artifact(attempt, node).into(),
            state_machine::SetDrain { node, drain: false, until: None, boot: None }.into(),
            state_machine::AnnounceKeys { node, keys: [].into() }.into(),
            state_machine::AnnounceSettings { node, values: Default::default() }.into(),
            state_machine::SealLogs { node, logs: Vec::new() }.into(),
            state_machine::LinkWorker { worker: other.worker.node, peer: node, claim: None.into() }.into(),
        ]);
    }
    // That file has one of every command.
    let golden = include_str!("../../raft-store/tests/golden/commands.txt")
        .split_whitespace()
        .filter_map(|word| hex::decode(word).ok());
    let golden = Vec::from_iter(
        golden
            .filter_map(|bytes| codec::decode::<state_machine::Entry>(&bytes, codec::MAX_BYTES).ok())
            .map(|entry| (*entry.command).clone()),
    );
    assert!(BTreeSet::from_iter(golden.iter().map(Command::name)).len() > 120, "{}", golden.len());
    for command in commands.into_iter().chain(golden) {
        cluster.assert_denied(requests::Propose { command: command.into() }).await;
    }

    // Its own commands can neither claim blobs that it lacks, nor another pool.
    let traits = domain::NodeProperties { pool: "release".to_owned(), ..Default::default() }.into();
    let moved = state_machine::AnnounceTraits { node: me, boot: state.nodes.get(&me).unwrap().boot, traits };
    for command in [artifact(own.attempt, me).into(), save(own.repo, cache), moved.into()] {
        let reply = own.worker.uplink.propose(command).await;
        assert!(matches!(reply, Ok(Reply::Refused(_))), "{reply:?}");
    }
    Box::pin(cluster.stop()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn links_read_only_the_sources_and_blobs_of_its_jobs() {
    let cluster = Cluster::start().await;
    let Cluster { own, other, .. } = &cluster;
    let state = cluster.peer.store().state();
    let uplink = &cluster.own.worker.uplink;
    let peer = *state.peers().next().unwrap().0;
    let blobs = |of: &Tenant| {
        [
            state.caches_of(of.repo).next().unwrap().1.blob(),
            state.artifacts_of(of.attempt).next().unwrap().1.pack.data,
        ]
    };
    let range = |blob: domain::Blob| BulkRequest::Range { blob, start: 0, end: blob.size };
    for (readable, blob) in blobs(own).into_iter().zip(blobs(other)) {
        assert!(uplink.fetch(peer, range(readable)).await.is_ok());
        let shell = BulkRequest::Shell { attempt: other.attempt, id: domain::ShellId(1) };
        for request in [range(blob), BulkRequest::Copy { blob, from: other.worker.node }, shell] {
            assert!(matches!(uplink.fetch(peer, request).await, Err(FetchError::NotFound)), "{request:?}");
        }
    }

    let sources =
        |repo: &str, url, object| Purpose::Sources(RelayRequest { repo: repo.parse().unwrap(), url, object });
    let get = async |purpose, path: &str| {
        let mut link = uplink.open(&purpose).await.map_err(|error| error.to_string())?.stream;
        let mut answer = String::new();
        link.write_all(format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n").as_bytes())
            .await
            .unwrap();
        link.read_to_string(&mut answer).await.unwrap();
        Ok::<_, String>(answer)
    };
    let fetch = "/info/refs?service=git-upload-pack";
    let own_sources = || sources("own", own.git.url(), None);
    assert_has(&get(own_sources(), fetch).await.unwrap(), &["refs/heads/main"]);
    assert_has(
        &get(own_sources(), "/info/refs?service=git-receive-pack").await.unwrap(),
        &["can only fetch"],
    );
    assert_has(&get(Purpose::Http, "/v1/runs").await.unwrap(), &["401"]);
    let object = RelayedObject { endpoint: other.git.url() + "/info/lfs", oid: "0".repeat(64), size: 1 };
    for purpose in [
        sources("foreign", other.git.url(), None),
        sources("own", other.git.url(), None),
        sources("own", own.git.url() + "/../sibling", None),
        sources("own", own.git.url(), Some(object)),
    ] {
        assert_has(&get(purpose, fetch).await.unwrap_err(), &["no job of this worker"]);
    }

    cluster.cancel_jobs().await;
    assert!(
        get(own_sources(), fetch).await.is_err() && uplink.fetch(peer, range(blobs(own)[0])).await.is_err()
    );
    Box::pin(cluster.stop()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn token_and_certificate_of_a_worker_make_no_peer() {
    let node =
        Alone::with_worker(|config| (config.node.slots, config.cluster.manages_keys) = (1, true)).await;
    let token = node.post("/v1/tokens", json!({ "name": "t", "right": "worker" })).await.1;
    let ticket: JoinTicket = token["token"].as_str().unwrap().replace("-worker", "-join").parse().unwrap();
    for (wants_keys, cluster_addr) in [(true, String::new()), (false, "127.0.0.1:1".to_owned())] {
        let csr_pem = transport::ca::request(&"new".parse().unwrap()).unwrap().csr_pem;
        let newcomer = JoiningNode {
            node: domain::NodeId(7),
            name: "new".parse().unwrap(),
            cluster_addr,
            csr_pem,
            wants_keys,
        };
        assert_has(&ticket.join(&newcomer).await.unwrap_err().to_string(), &["only workers"]);
        let mistyped = JoinTicket::new([7; 32], ticket.fingerprint, ticket.addrs.clone());
        let hint = if newcomer.cluster_addr.is_empty() { "--right worker`" } else { "--right join`" };
        assert_has(&mistyped.join(&newcomer).await.unwrap_err().to_string(), &["unknown token", hint]);
    }

    let [ca, cert, key] = ["ca.pem", "node.pem", "node-key.pem"].map(|name| node.data_dir().join(name));
    let identity = transport::Identity::load(transport::Files { ca, cert, key }).unwrap();
    let dialer = transport::Dialer::new(identity.clone());
    let stop = tokio_util::sync::CancellationToken::new();
    let dial = async |addr: &str, protocol| dialer.dial(addr, protocol, None, Duration::from_secs(60)).await;
    let pki = node.data_dir().with_file_name("");
    let of_peer =
        transport::Identity::load(transport::ca::issue(&pki, &pki, &"peer".parse().unwrap(), 1).unwrap())
            .unwrap();
    let bind =
        async |identity| transport::Port::bind("127.0.0.1:0", identity, Default::default()).await.unwrap();
    let real = bind(of_peer).await;
    let posing = bind(identity).await;
    let counters = real.counters();
    let addrs = [&real, &posing].map(|port| port.local_addr().unwrap().to_string());
    let checks = async {
        for protocol in [Protocol::Raft, Protocol::Actors, Protocol::Bulk] {
            assert!(dial(&addrs[0], protocol).await.unwrap().stream.read_u8().await.is_err());
        }
        assert_eq!(counters().refused, 3);
        assert!(matches!(dial(&addrs[1], Protocol::Worker).await, Err(transport::Error::Handshake { .. })));
        stop.cancel();
    };
    tokio::join!(
        real.run(stop.clone(), Default::default()),
        posing.run(stop.clone(), Default::default()),
        checks
    );
    node.stop().await;
}
