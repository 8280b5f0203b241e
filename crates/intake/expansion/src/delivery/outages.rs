//! Decides whether a delivery waits for the server of an action (docs/adr/0105).

use std::sync::Arc;

use cluster_state::may_ship;
use domain::{NewRun, action_wait_reason};

use super::failure::ExpansionError;
use super::runs::WorkflowSet;
use crate::isolation::tasks::Expand;

/// A server has not said what an action's ref names, or has not sent that commit.
#[derive(Debug, Clone)]
pub(super) struct Outage {
    pub(super) server: String,
    pub(super) error: String,
    /// Set if a commit that the server has confirmed lately stands in.
    pub(super) warning: Option<String>,
}

impl Outage {
    fn stops(&self, ships: bool) -> bool {
        ships || self.warning.is_none()
    }
}

/// Fails if one of the runs that are about to start must wait. Call this after the expansion that has made them.
pub(super) async fn check(set: &WorkflowSet, runs: &[NewRun]) -> Result<(), ExpansionError> {
    let outages = set.commit_files.take_outages();
    if outages.is_empty() {
        return Ok(());
    }

    for run in runs {
        let ships = may_ship(&set.task.event, run);
        if !outages.iter().any(|outage| outage.stops(ships)) {
            continue;
        }

        let own = outages_of(set, &run.path).await?;
        if let Some(Outage { server, error, .. }) = own.iter().find(|outage| outage.stops(ships)) {
            let reason = action_wait_reason(server, &format!("{}: {error}", run.path));
            return Err(ExpansionError::Unavailable(reason.as_str().into()));
        }
    }
    Ok(())
}

/// A run does not list the refs that it could not resolve, so its file is expanded alone. That asks no server again.
async fn outages_of(set: &WorkflowSet, path: &str) -> Result<Vec<Outage>, ExpansionError> {
    let Some(file) = set.task.files.iter().find(|(own, _)| own == path) else { return Ok(Vec::new()) };

    let alone = Expand { files: vec![file.clone()].into(), ..set.task.clone() };
    set.isolation.run(alone, Arc::clone(&set.commit_files) as _).await?;
    Ok(set.commit_files.take_outages())
}
