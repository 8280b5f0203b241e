//! Bugs in the state machine that the chaos tests and the simulation must find. They exist only with the
//! feature `test-faults`, which no released binary has. Whoever runs the process plants them. Only
//! `diverging` is meant to be planted in fewer than all nodes.

#[cfg(feature = "test-faults")]
mod bugs {
    use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

    static UNFENCED: AtomicBool = AtomicBool::new(false);
    static AGAIN: AtomicBool = AtomicBool::new(false);
    static DIVERGING: AtomicBool = AtomicBool::new(false);

    /// Makes the state machine store variables without their values.
    pub fn plant_divergence(diverging: bool) {
        DIVERGING.store(diverging, Relaxed);
    }

    pub(crate) fn diverging() -> bool {
        DIVERGING.load(Relaxed)
    }

    /// Plants exactly these bugs. `unfenced` accepts reports with any fence. `again` applies the end of an
    /// attempt a second time.
    pub fn plant(unfenced: bool, again: bool) {
        UNFENCED.store(unfenced, Relaxed);
        AGAIN.store(again, Relaxed);
    }

    pub(crate) fn unfenced() -> bool {
        UNFENCED.load(Relaxed)
    }

    pub(crate) fn again() -> bool {
        AGAIN.load(Relaxed)
    }
}

#[cfg(feature = "test-faults")]
pub(crate) use bugs::{again, diverging, unfenced};
#[cfg(feature = "test-faults")]
pub use bugs::{plant, plant_divergence};

#[cfg(not(feature = "test-faults"))]
pub(crate) const fn unfenced() -> bool {
    false
}

#[cfg(not(feature = "test-faults"))]
pub(crate) const fn again() -> bool {
    false
}

#[cfg(not(feature = "test-faults"))]
pub(crate) const fn diverging() -> bool {
    false
}
