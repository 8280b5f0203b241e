//! Chooses the slots of a node whose configuration names none (docs/adr/0089).

use domain::Capacity;

use crate::config::Config;
use crate::{headroom, open_files, wiring};

/// Lets the slots follow the machine, unless somebody has set them.
pub fn choose(config: &mut Config) {
    if let Some(slots) = chosen(config) {
        tracing::info!(slots, "node.slots is not set, so it follows this node's CPUs and memory");
        config.node.slots = slots;
        open_files::fit_connection_limit(config);
    }
}

/// Returns the slots of a node on which they follow the machine. They are never fewer than the default.
pub(crate) fn chosen(config: &Config) -> Option<u16> {
    // The jobs of a driver may share one host's ports and files.
    if !config.node.chooses_slots || config.driver.is_set() {
        return None;
    }

    let of_machine = Capacity::of_new_node(wiring::capacity(&config.node).resources).slots;
    Some(headroom::fit_slots(of_machine, config.runner.pids))
}
