//! The slots and memory shares of a new node, and the labels of jobs.

use domain::{Capacity, Labels, Resources};

fn new_node(cpus: u32, gib: u32) -> Capacity {
    Capacity::of_new_node(Resources { cpu_millis: cpus * 1000, memory_mib: gib << 10 })
}

#[test]
fn slots_follow_the_scarcer_resource() {
    let sizes = [(1, 1), (8, 96), (32, 96), (32, 48), (256, 768), (100_000, 1_000_000)];
    assert_eq!(sizes.map(|(cpus, gib)| new_node(cpus, gib).slots), [4, 4, 16, 8, 128, 1024]);
}

#[test]
fn more_slots_never_lower_a_share_below_six_gib() {
    for node in (1..130).flat_map(|cpus| (1..400).map(move |gib| new_node(cpus, gib))) {
        let before = Capacity { slots: Capacity::BASE_SLOTS, ..node }.fair_memory_mib();
        assert!(node.fair_memory_mib() >= before.min(6 << 10), "{node:?}");
    }
}

#[test]
fn hosted_labels_are_known_by_their_form() {
    let is_hosted = |labels: &str| labels.split(' ').collect::<Labels>().asks_for_hosted_runner();
    let hosted = "ubuntu-latest Ubuntu-Latest ubuntu-slim ubuntu-20.04 ubuntu-24.04-arm ubuntu-latest-4-cores \
                  ubuntu-24.04-16core windows-11-arm windows-2025-vs2026 macos-15-intel macos-latest-xlarge \
                  windows-11-vs2026-arm macos-13-xl xcode-27 xcode-27-xlarge";
    for label in hosted.split(' ') {
        assert!(is_hosted(label), "{label}");
    }
    for labels in ["linux", "ubuntu", "ubuntu-big", "ubuntu-24.04-lab", "self-hosted ubuntu-latest"] {
        assert!(!is_hosted(labels), "{labels}");
    }
}
