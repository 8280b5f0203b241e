//! Who may build a runner image, and what the cluster keeps of it.

use domain::{Blob, BuiltImage, ImageBuild, ImageKey, NodeId, RunnerImage, Timestamp};
use state_machine::{ImageReport, RefreshImages, ReportImage};

use crate::support::workers::{PEER, WORKER, with_peer_and_worker};
use crate::support::{Cluster, NODE, START};

fn key(pool: Option<&str>) -> ImageKey {
    ImageKey { name: "ubuntu-latest".into(), arch: "amd64".into(), pool: pool.map(str::to_owned) }
}

fn report(node: NodeId, report: ImageReport) -> ReportImage {
    ReportImage { node, image: key((node == WORKER).then_some("spot")), report }
}

fn claim(node: NodeId, replaces: Option<u8>) -> ReportImage {
    report(node, ImageReport::Building { step: "Go".to_owned(), replaces: replaces.map(|byte| [byte; 32]) })
}

fn built(node: NodeId, byte: u8) -> ReportImage {
    let built = BuiltImage {
        tag: format!("tag-{byte}"),
        recipe: "recipe".to_owned(),
        version: "0.4.0".to_owned(),
        blob: Blob { digest: [byte; 32], size: 1 },
        built_at: Timestamp(START),
        missing: Vec::new(),
    };
    report(node, ImageReport::Built(built))
}

fn image(cluster: &Cluster) -> &RunnerImage {
    cluster.state.runner_images.get(&key(None)).expect("a node has claimed it")
}

#[test]
fn one_node_builds_until_it_falls_silent() {
    let mut cluster = with_peer_and_worker();
    cluster.done(claim(NODE, None));
    assert!(cluster.refused(claim(PEER, None)).contains("being built by another node"));
    cluster.at(START + ImageBuild::CLAIM_MILLIS).done(claim(PEER, None));
    assert!(cluster.refused(built(NODE, 1)).contains("not being built by this node"));
    cluster.done(built(PEER, 2));
    cluster.done(built(PEER, 2));
    assert!(cluster.refused(claim(NODE, None)).contains("built already"));
}

#[test]
fn failed_build_keeps_the_last_image_and_a_good_one_frees_it() {
    let mut cluster = with_peer_and_worker();
    cluster.done(claim(NODE, None));
    cluster.done(built(NODE, 1));
    cluster.done(claim(PEER, Some(1)));
    cluster.done(report(PEER, ImageReport::Failed { why: "no mirror".to_owned() }));
    assert!(image(&cluster).built.is_some() && image(&cluster).failure.is_some());
    cluster.done(RefreshImages);
    assert!(image(&cluster).failure.is_none() && image(&cluster).refresh_asked_at.is_some());
    cluster.done(claim(PEER, Some(1)));
    cluster.done(built(PEER, 2));
    assert_eq!(Vec::from_iter(cluster.state.copies.iter().map(|(digest, _)| digest[0])), [2]);
}

#[test]
fn worker_builds_only_for_its_pool_and_the_peers_image_replaces_that() {
    let mut cluster = with_peer_and_worker();
    for pool in [None, Some("other")] {
        let foreign = ReportImage { image: key(pool), ..claim(WORKER, None) };
        assert!(cluster.refused(foreign).contains("only for its own pool"));
    }
    cluster.done(claim(WORKER, None));
    cluster.done(built(WORKER, 1));
    cluster.done(claim(NODE, None));
    cluster.done(built(NODE, 2));
    assert_eq!(Vec::from_iter(cluster.state.runner_images.iter().map(|(key, _)| key.clone())), [key(None)]);
}
