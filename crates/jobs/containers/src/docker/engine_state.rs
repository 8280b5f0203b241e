//! What an `Engine` remembers between calls, for eviction, the firewall, SELinux and memory limits. The modules of
//! those subjects build on `Engine`, so the types of its fields are here.

use std::collections::HashMap;
use std::time::Instant;

use domain::AttemptId;
use tokio::sync::OnceCell;

use crate::Error;

/// State kept between eviction passes.
#[derive(Debug, Default)]
pub(super) struct Evictor {
    /// Whether the engine has been scanned for images and volumes left from before a restart.
    pub(super) has_searched: bool,
    pub(super) volumes: MeasurementSchedule,
}

/// Decides when the sizes of volumes are measured again.
#[derive(Debug, Default)]
pub(super) struct MeasurementSchedule {
    /// Volumes used at or after this time need measuring again. In microseconds since 1970.
    pub(super) measured: u64,
    pub(super) not_before: Option<Instant>,
}

/// The result of the last try to set the firewall rules, and when the next try is due.
#[derive(Debug)]
pub(super) struct FirewallStatus {
    pub(super) next: Instant,
    /// The reason for the failure, or `None` if the rules are set.
    pub(super) refusal: Option<String>,
}

impl FirewallStatus {
    pub(super) fn result(&self) -> Result<(), Error> {
        self.refusal
            .clone()
            .map_or(Ok(()), |why| Err(Error::Machine { action: "set firewall rules", why: why.into() }))
    }
}

#[derive(Debug, Default)]
pub(super) struct Selinux {
    pub(super) is_used: OnceCell<bool>,
    pub(super) has_labelled_attempts: OnceCell<()>,
}

/// The engine's name for each attempt's group. None for a group that may be half made.
pub(super) type MemoryGroups = tokio::sync::Mutex<HashMap<AttemptId, Option<String>>>;
