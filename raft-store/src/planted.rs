//! Deliberate bugs that `tests/simulation` must find, one at a time. They exist only with the feature
//! `planted-bugs`, which no binary of Troupe enables; otherwise the compiler removes all of this.

#[cfg_attr(not(feature = "planted-bugs"), allow(dead_code))]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Bug {
    /// The log skips `fsync` but reports success.
    SkipFsync = 1,
    /// The log reports entries as synced before they are.
    AnswerBeforeSync,
    /// Raft's vote is not saved to disk.
    LoseVote,
    /// A leader answers a command before a quorum has it.
    AnswerBeforeQuorum,
    /// A linearizable read skips the check that this node still leads.
    StaleRead,
    /// A command with an unknown outcome is proposed again.
    RetryUnknown,
    /// The last entry of a snapshot is applied again after the snapshot.
    DoubleApply,
    /// Idempotency keys are lost when a snapshot is restored.
    ForgetKeys,
    /// An emptied data directory gets its old node id again.
    ReuseId,
    /// The directory is not synced after a new snapshot is renamed into place.
    SkipNameSync,
    /// A new snapshot is renamed before it is synced.
    SkipSnapshotSync,
    /// Replicated time moves backwards when the leader's clock does.
    TrustClock,
    /// A cluster is formed with whichever nodes answer.
    BeginWithFewer,
    /// A leader sets the time by its own clock alone.
    LeadByOwnClock,
}

/// Whether this bug is active. Without the feature, none ever is.
#[cfg(not(feature = "planted-bugs"))]
pub(crate) const fn is(_: Bug) -> bool {
    false
}

#[cfg(feature = "planted-bugs")]
pub(crate) use planting::is;
#[cfg(feature = "planted-bugs")]
pub use planting::{ALL, plant};

#[cfg(feature = "planted-bugs")]
mod planting {
    use std::sync::atomic::{AtomicU8, Ordering};

    use super::Bug;

    pub const ALL: [Bug; 14] = [
        Bug::SkipFsync,
        Bug::AnswerBeforeSync,
        Bug::LoseVote,
        Bug::AnswerBeforeQuorum,
        Bug::StaleRead,
        Bug::RetryUnknown,
        Bug::DoubleApply,
        Bug::ForgetKeys,
        Bug::ReuseId,
        Bug::SkipNameSync,
        Bug::SkipSnapshotSync,
        Bug::TrustClock,
        Bug::BeginWithFewer,
        Bug::LeadByOwnClock,
    ];

    /// The number of the active bug, or 0 for none.
    static PLANTED: AtomicU8 = AtomicU8::new(0);

    /// Activates a bug for the whole process until it ends.
    pub fn plant(bug: Bug) {
        PLANTED.store(bug as u8, Ordering::Relaxed);
    }

    pub(crate) fn is(bug: Bug) -> bool {
        PLANTED.load(Ordering::Relaxed) == bug as u8
    }
}
