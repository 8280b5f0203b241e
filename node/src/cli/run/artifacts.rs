//! Copies the artifacts of a local run into a folder, before the run's own directory is removed.
//!
//! Must not depend on how artifacts are stored.

use std::path::Path;

use domain::{AttemptId, RunId};

use super::super::target::Target;
use super::super::{Client, Failure, artifacts, table};
use crate::api::dto::{ArtifactView, RunView};

/// Copies all artifacts: those with a name to `DIR/NAME/PATH`, as a download does, the others to
/// `DIR/JOB/PATH`. Overwrites existing files.
pub async fn bring(client: &Client, id: RunId, run: &RunView, dir: &Path) -> Result<(), Failure> {
    for (job, view) in Target::Run(id).jobs(run)? {
        if view.attempts == 0 {
            continue;
        }
        let attempt = AttemptId { job, number: view.attempts };
        let kept = artifacts::of(client, attempt, None).await?;
        let files = kept.into_iter().map(|artifact| (place(&view.key, &artifact), artifact)).collect();
        let tell = |_: &ArtifactView, place: &Path| {
            table::say(&format!("{}: {}", view.key, place.display()));
            Ok(())
        };
        artifacts::bring(client, (dir, true), artifacts::Wanted { attempt, files, are_whole: true }, tell)
            .await?;
    }
    Ok(())
}

/// Returns the path for an artifact. Summaries, whose name starts with a dot, go to their job's folder.
fn place(job: &str, artifact: &ArtifactView) -> String {
    match artifact.name.as_str() {
        "" => format!("{job}/{}", artifact.path),
        name if name.starts_with('.') => format!("{job}/{name}/{}", artifact.path),
        name => format!("{name}/{}", artifact.path),
    }
}
