//! Parts that hang: one test for each fault and role. docs/internals/chaos.md says what each must show.

use std::path::Path;
use std::time::Duration;

use chaos::client::Client;
use chaos::cluster::{Cluster, Plan};
use chaos::hangs::{Hang, Role, Row, long_text, run};
use chaos::link_quality::LinkQuality;
use chaos::push::register;
use chaos::until;
use fixtures::GitServer;
use fixtures::wait::saw;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

macro_rules! rows {
    ($(fn $name:ident() { $hang:ident $(($strength:expr))?, $role:ident })*) => {$(
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() {
            let row = Row { hang: Hang::$hang $(($strength))?, role: Role::$role };
            Box::pin(run(row, &Path::new(env!("CARGO_TARGET_TMPDIR")).join("hangs"))).await;
        }
    )*};
}

rows! {
    fn stalled_syncs_leader() { StalledSyncs, Leader }
    fn stalled_syncs_follower() { StalledSyncs, Follower }
    fn stalled_syncs_worker() { StalledSyncs, Worker }

    fn syncs_of_3_s_all() { SlowSyncs(3), All }

    fn syncs_of_6_s_all() { SlowSyncs(6), All }

    fn closed_port_leader() { ClosedPort, Leader }
    fn closed_port_follower() { ClosedPort, Follower }

    fn one_way_cut_leader() { OneWayCut, Leader }
    fn one_way_cut_follower() { OneWayCut, Follower }
    fn one_way_cut_worker() { OneWayCut, Worker }

    fn cut_off_follower() { CutOff, Follower }

    fn lost_large_packets_leader() { LostLargePackets, Leader }
    fn lost_large_packets_follower() { LostLargePackets, Follower }
    fn lost_large_packets_worker() { LostLargePackets, Worker }

    fn round_trip_of_170_ms_leader() { RoundTrip(170), Leader }
    fn round_trip_of_170_ms_follower() { RoundTrip(170), Follower }

    fn round_trip_of_300_ms_leader() { RoundTrip(300), Leader }
    fn round_trip_of_300_ms_follower() { RoundTrip(300), Follower }
    fn round_trip_of_300_ms_worker() { RoundTrip(300), Worker }

    fn round_trip_of_600_ms_leader() { RoundTrip(600), Leader }
    fn round_trip_of_600_ms_follower() { RoundTrip(600), Follower }

    fn frozen_engine_leader() { FrozenEngine, Leader }
    fn frozen_engine_follower() { FrozenEngine, Follower }
    fn frozen_engine_worker() { FrozenEngine, Worker }

    fn full_pipe_leader() { FullPipe, Leader }
    fn full_pipe_follower() { FullPipe, Follower }
    fn full_pipe_worker() { FullPipe, Worker }

    fn no_descriptors_leader() { NoDescriptors, Leader }
    fn no_descriptors_follower() { NoDescriptors, Follower }
    fn no_descriptors_worker() { NoDescriptors, Worker }

    fn starved_leader() { Starved, Leader }
    fn starved_follower() { Starved, Follower }
    fn starved_worker() { Starved, Worker }

    fn stalled_scheduler_leader() { StalledActor("scheduler"), Leader }

    fn stalled_runners_leader() { StalledActor("runners"), Leader }
    fn stalled_runners_follower() { StalledActor("runners"), Follower }
    fn stalled_runners_worker() { StalledActor("runners"), Worker }

    fn silent_bucket_leader() { SilentBucket, Leader }
    fn silent_bucket_follower() { SilentBucket, Follower }
    fn silent_bucket_all() { SilentBucket, All }

    fn silent_git_server_all() { SilentGitServer, All }
}

/// Heartbeats are small, so the follower goes on hearing its leader.
#[tokio::test(flavor = "multi_thread")]
async fn follower_that_gets_no_entries_stops_accepting_a_revoked_token() {
    let http = ", leaderless_reads_seconds = 5".to_owned();
    let cluster =
        Cluster::start_with(&Plan { wires: true, http, propose_timeout_ms: None, ..Plan::fake(3) }).await;
    register(&cluster, &GitServer::start("on: push").unwrap()).await;
    cluster.let_lead(0).await;
    let leader = &cluster.nodes[0];
    let behind = Client::of(&cluster.nodes[2]);

    let made =
        leader.request(Method::POST, "/v1/tokens").json(&json!({ "name": "doomed", "right": "admin" }));
    let token: Value = made.send().await.unwrap().json().await.unwrap();
    let read = async || {
        let request = reqwest::Client::new().get(cluster.nodes[2].url() + "/v1/repos");
        let status = request.bearer_auth(token["token"].as_str().unwrap()).send().await.unwrap().status();
        saw(status);
        status
    };
    until("the follower knows the token", async || (read().await == StatusCode::OK).then_some(())).await;

    cluster.wires().lose_large_packets(&[(0, 2), (1, 2)]);
    let store =
        leader.request(Method::PUT, "/v1/repos/demo/variables/LONG").json(&json!({ "value": long_text() }));
    assert_eq!(store.send().await.unwrap().status(), StatusCode::CREATED);
    let revoke = leader.request(Method::DELETE, &format!("/v1/tokens/{}", token["id"].as_str().unwrap()));
    assert_eq!(revoke.send().await.unwrap().status(), StatusCode::OK);

    let unavailable = StatusCode::SERVICE_UNAVAILABLE;
    until("the follower refuses reads", async || (read().await == unavailable).then_some(())).await;
    until("it is not ready", async || (behind.readiness().await? == unavailable).then_some(())).await;
    assert_eq!(read().await, unavailable);

    cluster.heal();
    until("the follower knows of the revocation", async || {
        let status = read().await;
        assert_ne!(status, StatusCode::OK, "it has accepted the token again before it has caught up");
        (status == StatusCode::UNAUTHORIZED).then_some(())
    })
    .await;
    until("it is ready again", async || (behind.readiness().await? == StatusCode::OK).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn far_peer_takes_over_when_it_is_asked() {
    let cluster = Cluster::start_with(&Plan { wires: true, propose_timeout_ms: None, ..Plan::fake(3) }).await;
    cluster.let_lead(0).await;

    let far = LinkQuality { delay: Duration::from_millis(100), ..LinkQuality::default() };
    cluster.wires().link_quality(&[(0, 2), (2, 0), (1, 2), (2, 1)], far);

    // On a busy machine, a near peer may win one of these elections. Without open links, one always did.
    until("the far peer leads", async || {
        let output = cluster.nodes[0].cli(&["cluster", "transfer-leader", &cluster.nodes[2].name]);
        saw(output.err);
        (cluster.leader().await == 2).then_some(())
    })
    .await;
}
