//! The slots of a node whose configuration names none.

use node::config::Config;
use node::internals::node_slots::choose;

/// Returns the slots of a large machine whose configuration is changed in this way.
fn slots(change: impl FnOnce(&mut Config)) -> u16 {
    let mut config = Config::default();
    config.node.chooses_slots = true;
    config.node.cpu_millis = 32_000;
    config.node.memory_mib = 96 << 10;
    config.runner.pids = 64;
    change(&mut config);

    choose(&mut config);
    config.node.slots
}

#[test]
fn slots_follow_the_machine_but_yield_to_a_setting_or_a_driver() {
    assert_eq!(slots(|_| {}), 16);
    assert_eq!(slots(|config| config.node.cpu_millis = 16_000), 8);
    assert_eq!(slots(|config| config.node.chooses_slots = false), 4);
    assert_eq!(slots(|config| config.driver.command = vec!["ssh".to_owned()]), 4);
}

#[test]
fn small_machine_keeps_the_default() {
    assert_eq!(slots(|config| config.node.cpu_millis = 1000), 4);
    assert_eq!(slots(|config| config.node.memory_mib = 1024), 4);
    assert_eq!(slots(|config| config.runner.pids = u32::MAX), 4);
}
