//! Reads the action of a step that a running job has reached, and brings what that action needs.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use domain::{ActionSource, LateAction};
use tokio::time::Instant;
use workflow::model::{Files, Pinned};
use workflow::steps::{Found, Wanted};
use workflow::{Remote, directory_of};

use super::hashes;
use super::published::{PATIENCE, PAUSE, Supplier};
use crate::isolation::tasks::{ReadAction, Repository};
use crate::runner::expander::Pins;

/// Stands in for a commit. The job can change its files at any time, so they are parsed only in a child process.
struct WorkspaceFiles {
    workspace: PathBuf,
    /// Where the job sees it.
    seen: PathBuf,
    pins: Pins,
}

impl Files for WorkspaceFiles {
    fn file(&self, uses: &str) -> Option<Vec<u8>> {
        hashes::read_linked(
            &self.workspace,
            &self.seen,
            Path::new(&directory_of(uses)?),
            sources::MAX_WORKFLOW_BYTES,
        )
    }

    fn pin(&self, at: &Remote) -> Pinned {
        self.pins.pin(at)
    }

    fn prefers_javascript(&self, _: &Remote) -> bool {
        self.pins.prefer_javascript()
    }

    fn remote_file(&self, source: &ActionSource, path: &str) -> Option<Vec<u8>> {
        self.pins.file(source, path)
    }
}

impl Repository for WorkspaceFiles {
    fn changed(&self) -> Option<Vec<String>> {
        None
    }
}

impl Supplier {
    pub(super) async fn find(self, wanted: Wanted) -> Found {
        // A step with a built-in action does not wait: its server may never be in reach.
        let patience =
            if matches!(wanted.late, LateAction::Published { .. }) { Duration::ZERO } else { PATIENCE };
        let until = Instant::now() + patience;
        loop {
            match self.try_to_find(wanted.clone()).await {
                Ok(found) => return found,
                Err(why) if Instant::now() >= until => return Found::Unusable(why),
                Err(why) => tracing::warn!(why, "a step waits for what its action needs"),
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// The cause of an error may go away.
    async fn try_to_find(&self, Wanted { late, inputs, .. }: Wanted) -> Result<Found, String> {
        let rules = Arc::new(self.published.rules.in_force(&self.parts.replica.state()));
        let files = Arc::new(WorkspaceFiles {
            workspace: self.directories.workspace.clone(),
            seen: self.workspace.clone().into(),
            pins: Pins::new(self.parts.mirrors.clone(), rules, self.shared()),
        });
        if let LateAction::InWorkspace { path, digest, .. } = &late {
            let (path, files) = (path.clone(), Arc::clone(&files));
            let found = tokio::task::spawn_blocking(move || workflow::digest_of_action(&path, &*files));
            match found.await.map_err(|join| join.to_string())? {
                None => return Ok(Found::Absent),
                found if found == *digest => return Ok(Found::Unchanged),
                Some(_) => {}
            }
        }
        let read = self.published.isolation.run(ReadAction { late, inputs }, Arc::clone(&files) as _).await;
        if let Some(why) = files.pins.outage() {
            return Err(format!("the action cannot be fetched: {why}"));
        }
        let action = match read.unwrap_or_else(|error| Err(error.to_string())) {
            Ok(action) => action,
            Err(why) => return Ok(Found::Unusable(why)),
        };
        self.add(&action).await?;
        Ok(Found::Other(Box::new(action)))
    }
}
