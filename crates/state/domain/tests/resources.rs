//! The slots and memory shares of a new node.

use domain::{Capacity, Resources};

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
