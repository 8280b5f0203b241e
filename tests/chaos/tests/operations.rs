//! Each operation on a cluster, while one follower has a lasting fault. Changes must be accepted all the time.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use chaos::clones::{Advertised, REFUSED};
use chaos::cluster::{Cluster, Plan};
use chaos::node::Node;
use chaos::until;
use reqwest::Method;
use rustix::process::Signal;
use serde_json::json;
use testbed::link_quality::LinkQuality;

/// The first node signs certificates, so it is never removed.
const SIGNER: usize = 0;
const FAULTY: usize = 1;
const REPLACED: [usize; 2] = [3, 4];
const TO_FAULTY: [(usize, usize); 4] = [(0, FAULTY), (2, FAULTY), (3, FAULTY), (4, FAULTY)];

/// Changes a setting through a sound node. It is not repeated, so a single refusal fails the test.
async fn change_setting(cluster: &Cluster, through: usize, when: &str) {
    static KEPT: AtomicU64 = AtomicU64::new(0);
    let body =
        json!({ "set": { "backup.keep": (KEPT.fetch_add(1, Ordering::Relaxed) % 900 + 30).to_string() } });

    let answer =
        cluster.nodes[through].request(Method::PUT, "/v1/cluster/config").json(&body).send().await.unwrap();
    assert!(answer.status().is_success(), "{when}: {}", answer.text().await.unwrap());
}

async fn until_voters(cluster: &Cluster, wanted: usize) {
    until(format!("{wanted} peers vote"), async || {
        change_setting(cluster, SIGNER, "while the voters change").await;
        let members = cluster.nodes[SIGNER].get("/v1/cluster/members").await;
        let members = members["items"].as_array()?;
        (members.len() == wanted && members.iter().all(|member| member["role"] != "learner")).then_some(())
    })
    .await;
}

async fn restart_sound_peers(cluster: &mut Cluster) {
    for (peer, other) in [(0, 2), (2, 0), (3, 0), (4, 0)] {
        cluster.nodes[peer].stop();
        change_setting(cluster, other, "during a restart").await;
        cluster.start_node(peer);
        until("the peer is ready again", async || cluster.nodes[peer].try_get("/readyz").await).await;
        until("the leader knows that the peer has the log", async || {
            let members = cluster.nodes[peer].try_get("/v1/cluster/members").await?;
            let name = cluster.nodes[peer].name.as_str();
            members["items"]
                .as_array()?
                .iter()
                .find(|one| one["name"] == name && one["behind"] == 0)
                .map(drop)
        })
        .await;
    }
}

async fn operate_during(fault: impl AsyncFnOnce(&mut Cluster)) {
    let plan = Plan { signs: true, wires: true, shim: true, ..Plan::fake(5) }.patient();
    let mut cluster = Cluster::start_with(&plan).await;
    cluster.agreed().await;
    cluster.let_lead(SIGNER).await;
    fault(&mut cluster).await;

    change_setting(&cluster, SIGNER, "after the fault").await;
    restart_sound_peers(&mut cluster).await;

    for (peer, voters) in REPLACED.into_iter().zip([4, 3]) {
        let name = cluster.nodes[peer].name.clone();
        drop(cluster.nodes[SIGNER].cli(&["drain", &name, "--wait"]).expect_success());
        drop(cluster.nodes[SIGNER].cli(&["cluster", "remove", &name, "--yes"]).expect_success());
        until_voters(&cluster, voters).await;
        cluster.destroy(peer);
    }

    for peer in REPLACED {
        let token =
            cluster.nodes[SIGNER].cli(&["token", "create", "new", "--right", "join"]).expect_success();
        cluster.nodes[peer].join(&token);
    }
    until_voters(&cluster, 5).await;
}

fn both_ways() -> Vec<(usize, usize)> {
    TO_FAULTY.into_iter().flat_map(|(from, to)| [(from, to), (to, from)]).collect()
}

fn degrade(cluster: &Cluster, quality: LinkQuality) {
    cluster.wires().link_quality(&both_ways(), quality);
}

fn shim(cluster: &Cluster) -> &testbed::shim::Shim {
    cluster.nodes[FAULTY].shim.as_ref().unwrap()
}

async fn restart_faulty(cluster: &mut Cluster, variables: &[(&'static str, &str)]) {
    let node = &mut cluster.nodes[FAULTY];
    node.environment.extend(variables.iter().map(|(name, value)| (*name, value.into())));
    cluster.start_node(FAULTY);
    until("the faulty peer answers", async || {
        cluster.nodes[FAULTY].request(Method::GET, "/healthz").send().await.ok()
    })
    .await;
}

macro_rules! faults {
    ($($name:ident: $fault:expr,)*) => {$(
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() {
            Box::pin(operate_during($fault)).await;
        }
    )*};
}

faults! {
    changes_go_on_with_a_dead_peer: async |cluster| cluster.nodes[FAULTY].kill(),
    changes_go_on_with_a_frozen_peer: async |cluster| cluster.nodes[FAULTY].signal(Signal::STOP),
    changes_go_on_with_a_split: async |cluster| cluster.cut(&both_ways()),
    changes_go_on_with_a_one_way_link: async |cluster| cluster.cut(&TO_FAULTY),
    changes_go_on_with_lost_large_packets: async |cluster| {
        cluster.wires().lose_large_packets(&both_ways());
        // Until a large message has been lost, nobody can know that this peer must not lead.
        cluster.nodes[SIGNER].health_with(&cluster.nodes[FAULTY].name).await;
    },
    changes_go_on_with_a_link_of_one_mbit: async |cluster| {
        degrade(cluster, LinkQuality { bytes_per_second: Some(125_000), ..LinkQuality::default() });
    },
    changes_go_on_with_a_slow_and_lossy_link: async |cluster| {
        let delay = Duration::from_millis(80);
        degrade(cluster, LinkQuality { delay, jitter: delay, bytes_per_second: None, stalls: 20, breaks: 5 });
    },
    changes_go_on_with_a_slow_disk: async |cluster| shim(cluster).sync_takes(Duration::from_millis(1500)),
    changes_go_on_with_a_stalled_disk: async |cluster| shim(cluster).stall_syncs(),
    changes_go_on_with_a_far_clock: async |cluster| shim(cluster).clock_is_ahead(3_600_000),
    changes_go_on_with_a_full_disk: async |cluster| {
        cluster.nodes[FAULTY].kill();
        restart_faulty(cluster, &[("TROUPE_RAFT__MIN_FREE_MIB", "1048576")]).await;
    },
    changes_go_on_with_a_shortened_log: async |cluster| {
        cluster.nodes[FAULTY].kill();
        assert!(chaos::faults::shorten_log(&cluster.nodes[FAULTY].data(), 2000) > 0);
        restart_faulty(cluster, &[]).await;
    },
    changes_go_on_with_other_settings: async |cluster| {
        cluster.nodes[FAULTY].kill();
        restart_faulty(cluster, &[("TROUPE_CLUSTER__MAX_VOTERS", "1"), ("TROUPE_CLUSTER__DEAD_AFTER_MS", "1000")]).await;
    },
    changes_go_on_with_a_stopped_engine: async |cluster| {
        cluster.nodes[FAULTY].kill();
        let socket = cluster.dir.path().join("stopped.sock");
        drop(std::os::unix::net::UnixListener::bind(&socket).unwrap());
        let host = format!("unix://{}", socket.display());
        restart_faulty(cluster, &[("TROUPE_RUNNER__EXECUTOR", "docker"), ("DOCKER_HOST", &host)]).await;
    },
    changes_go_on_after_a_clone: async |cluster| {
        let mut copy = cluster.clone_node(FAULTY, Advertised::Own);
        copy.start();
        assert_eq!(copy.ended().await, REFUSED, "{}", copy.log_tail());
    },
    changes_go_on_when_one_peer_stays_away_after_all_were_killed: async |cluster| {
        cluster.nodes.iter_mut().for_each(Node::kill);
        (0..5).filter(|peer| *peer != FAULTY).for_each(|peer| cluster.start_node(peer));
        cluster.leader().await;
    },
}
