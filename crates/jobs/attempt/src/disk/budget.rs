//! What the engine and the mirrors take of the node's disk budget. Each has its own task, because an engine may hang.

use containers::eviction::Usage;
use metrics::gauge;
use parking_lot::Mutex;

use crate::metrics::{ENGINE_BUDGET, ENGINE_USED};

#[derive(Debug, Default)]
pub struct BudgetShares {
    engine: Mutex<Option<Usage>>,
    mirror_bytes: Mutex<u64>,
}

impl BudgetShares {
    /// None if the node has no engine, or it has not answered yet.
    pub(crate) fn engine(&self) -> Option<Usage> {
        *self.engine.lock()
    }

    pub fn mirror_bytes(&self) -> u64 {
        *self.mirror_bytes.lock()
    }

    pub fn set_engine(&self, usage: Usage) {
        *self.engine.lock() = Some(usage);
        self.publish(usage.budget);
    }

    pub(crate) fn set_mirrors(&self, usage: Usage) {
        *self.mirror_bytes.lock() = usage.bytes;
        self.publish(usage.budget);
    }

    fn publish(&self, budget: u64) {
        let engine_bytes = self.engine().map_or(0, |usage| usage.bytes);
        gauge!(ENGINE_USED).set(engine_bytes.saturating_add(self.mirror_bytes()) as f64);
        gauge!(ENGINE_BUDGET).set(budget as f64);
    }
}
