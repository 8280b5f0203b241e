//! The slots of a node whose configuration names none.

use std::path::Path;

use cluster_state::ClusterState;
use domain::{Edition, Release};
use node::config::Config;
use node::internals::node_slots::{choose_for_peer, choose_for_worker};

fn large_machine(data_dir: &Path, change: fn(&mut Config)) -> Config {
    let mut config = Config::default();
    config.node.data_dir = data_dir.to_owned();
    config.node.chooses_slots = true;
    config.node.cpu_millis = 32_000;
    config.node.memory_mib = 96 << 10;
    config.runner.pids = 64;
    change(&mut config);
    config
}

/// Returns the slots of a large worker that starts in a cluster of this edition.
fn start(data_dir: &Path, edition: Edition, change: fn(&mut Config)) -> u16 {
    let mut state = ClusterState::default();
    state.recorded_edition.insert((), edition);
    state.release = Release::FIFTH;
    let mut config = large_machine(data_dir, change);
    choose_for_worker(&mut config, &state).unwrap();
    init_binary::install(data_dir).unwrap();
    config.node.slots
}

#[test]
fn peer_without_a_token_follows_its_machine_only_if_it_founds_a_cluster_alone() {
    let slots = |change: fn(&mut Config)| {
        let dir = tempfile::tempdir().unwrap();
        choose_for_peer(&large_machine(dir.path(), change)).unwrap().node.slots
    };
    assert_eq!(slots(|_| {}), 16);
    assert_eq!(slots(|config| config.cluster.seeds = vec!["127.0.0.1:1".to_owned()]), 4);
    assert_eq!(slots(|config| std::fs::create_dir(config.node.data_dir.join("log")).unwrap()), 4);
}

#[test]
fn edition_of_the_first_start_decides() {
    for (first, later, slots) in [(Edition::V0_4, Edition::V0_5, 4), (Edition::V0_5, Edition::V0_4, 16)] {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!([first, later].map(|edition| start(dir.path(), edition, |_| {})), [slots; 2]);
    }
}

#[test]
fn slots_follow_a_new_size_but_yield_to_a_setting_or_a_driver() {
    let dir = tempfile::tempdir().unwrap();
    let slots = |change: fn(&mut Config)| start(dir.path(), Edition::V0_5, change);
    assert_eq!(slots(|_| {}), 16);
    assert_eq!(slots(|config| config.node.cpu_millis = 16_000), 8);
    assert_eq!(slots(|config| config.node.chooses_slots = false), 4);
    assert_eq!(slots(|config| config.driver.command = vec!["ssh".to_owned()]), 4);
}
