//! Asks this node's mirror whether a change has added a run's workflow.

use std::sync::Arc;

use domain::{Run, RunId};
use git::Mirrors;
use tokio::sync::Mutex;

/// Remembers the last answer, because a run's page asks once for each failed job.
#[derive(Clone, Default)]
pub struct AddedWorkflows(Arc<Mutex<Option<(RunId, bool)>>>);

impl AddedWorkflows {
    /// Returns false if the mirror cannot tell.
    pub(super) async fn is_added(&self, mirrors: &Mirrors, id: RunId, run: &Run) -> bool {
        let mut last = self.0.lock().await;
        if let Some((_, answer)) = last.filter(|(asked, _)| *asked == id) {
            return answer;
        }

        let answer = compare(mirrors, run).await.unwrap_or(false);
        *last = Some((id, answer));
        answer
    }
}

async fn compare(mirrors: &Mirrors, run: &Run) -> Option<bool> {
    let event = &run.event;
    let is_on_base = event.git_ref == event.compared_ref();
    let base = if is_on_base { event.before.as_str() } else { event.base_commit()? };
    let repo = run.repo.filter(|_| !base.is_empty())?;

    let added = mirrors.added_workflows(repo, base, &event.commit).await.ok()?;
    Some(added.iter().any(|path| **path == *run.path))
}
