//! The five commands that [`StartRerun`] has replaced.

use cluster_state::RerunScope;
use domain::{RerunOptions, RunId};
use serde::{Deserialize, Serialize};

use crate::StartRerun;
use crate::apply::ApplyCommand;

/// Reruns all jobs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rerun {
    pub id: RunId,
    pub of: RunId,
    pub sender: String,
    pub key: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RerunJobs {
    pub id: RunId,
    pub of: RunId,
    pub scope: RerunScope,
    pub sender: String,
    pub key: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RerunFromForge {
    pub rerun: Rerun,
    pub scope: Option<RerunScope>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RerunFresh {
    pub rerun: Rerun,
    pub scope: Option<RerunScope>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RerunDebug {
    pub rerun: Rerun,
    pub scope: Option<RerunScope>,
    pub is_fresh: bool,
    pub keep_seconds: u32,
}

impl From<Rerun> for StartRerun {
    fn from(Rerun { id, of, sender, key }: Rerun) -> Self {
        Self { id, of, scope: None, options: RerunOptions::default(), sender, is_from_forge: false, key }
    }
}

impl From<RerunJobs> for StartRerun {
    fn from(RerunJobs { id, of, scope, sender, key }: RerunJobs) -> Self {
        Self { scope: Some(scope), ..Rerun { id, of, sender, key }.into() }
    }
}

impl From<RerunFromForge> for StartRerun {
    fn from(RerunFromForge { rerun, scope }: RerunFromForge) -> Self {
        Self { scope, is_from_forge: true, ..rerun.into() }
    }
}

impl From<RerunFresh> for StartRerun {
    fn from(RerunFresh { rerun, scope }: RerunFresh) -> Self {
        Self { scope, options: RerunOptions { is_fresh: true, debug_seconds: None }, ..rerun.into() }
    }
}

impl From<RerunDebug> for StartRerun {
    fn from(RerunDebug { rerun, scope, is_fresh, keep_seconds }: RerunDebug) -> Self {
        Self { scope, options: RerunOptions { is_fresh, debug_seconds: Some(keep_seconds) }, ..rerun.into() }
    }
}

apply_as!(StartRerun: Rerun, RerunJobs, RerunFromForge, RerunFresh, RerunDebug);
