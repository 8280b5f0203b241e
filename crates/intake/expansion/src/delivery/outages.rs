//! Decides which workflows of a delivery wait for the server of an action (docs/adr/0105).

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::may_ship;
use domain::{ActionWait, NewRun};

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

/// The workflows that wait, by path.
#[derive(Default)]
pub(super) struct WaitingWorkflows(BTreeMap<String, Outage>);

impl WaitingWorkflows {
    /// Call this right after `task` has made `runs`. Only the workflows for which `is_due` holds can wait.
    pub(super) async fn find(
        set: &WorkflowSet,
        task: &Expand,
        runs: &[NewRun],
        is_due: impl Fn(&str) -> bool,
    ) -> Result<Self, ExpansionError> {
        let mut waiting = Self::default();
        let outages = set.commit_files.take_outages();
        if outages.is_empty() {
            return Ok(waiting);
        }

        if !task.only_path.is_empty() {
            let path = runs.first().map_or(&*task.only_path, |run| run.path.as_str());
            if is_due(path) {
                waiting.judge(task, runs, path, outages);
            }
            return Ok(waiting);
        }

        // A run does not list the refs that it could not resolve, so each file is expanded alone.
        for file in task.files.iter().filter(|(path, _)| is_due(path)) {
            let alone = Expand { files: vec![file.clone()].into(), ..task.clone() };
            set.isolation.run(alone, Arc::clone(&set.commit_files) as _).await?;
            waiting.judge(task, runs, &file.0, set.commit_files.take_outages());
        }
        Ok(waiting)
    }

    fn judge(&mut self, task: &Expand, runs: &[NewRun], path: &str, outages: Vec<Outage>) {
        if outages.is_empty() {
            return;
        }

        let ships = runs.iter().any(|run| run.path == path && may_ship(&task.event, run));
        if let Some(outage) = outages.into_iter().find(|outage| ships || outage.warning.is_none()) {
            self.0.insert(path.to_owned(), outage);
        }
    }

    pub(super) fn contains(&self, path: &str) -> bool {
        self.0.contains_key(path)
    }

    /// Returns None if nothing waits.
    pub(super) fn server(&self) -> Option<Arc<str>> {
        self.0.values().next().map(|outage| outage.server.as_str().into())
    }

    /// Returns why the delivery must be tried again. None if nothing waits.
    pub(super) fn error(&self) -> Option<ExpansionError> {
        let (path, outage) = self.0.first_key_value()?;
        let wait = ActionWait { server: self.server()?, started: Vec::new() };
        let more = if self.0.len() > 1 { format!(" and {} more", self.0.len() - 1) } else { String::new() };

        let reason = format!("{wait}, to start {path}{more}: {}", outage.error);
        Some(ExpansionError::Unavailable(reason.as_str().into()))
    }
}
