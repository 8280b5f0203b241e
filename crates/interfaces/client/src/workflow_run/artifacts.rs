//! Copies a local run's artifacts to the `--artifacts` folder before the run's directory is removed.

use std::path::Path;

use domain::{AttemptId, RunId};

use crate::target::Target;
use crate::{Client, Failure, artifacts, output};
use api_model::dto::{ArtifactView, RunView};

/// Copies named artifacts to `DIR/NAME/PATH` and unnamed ones to `DIR/JOB/PATH`. Overwrites existing files.
pub async fn copy_all(client: &Client, id: RunId, run: &RunView, dir: &Path) -> Result<(), Failure> {
    for (job, view) in Target::Run(id).jobs(run)? {
        if view.attempts == 0 {
            continue;
        }
        let attempt = AttemptId { job, number: view.attempts };
        let kept = artifacts::fetch_list(client, attempt, None).await?;
        let files = kept.into_iter().map(|artifact| (local_path(&view.key, &artifact), artifact)).collect();
        let on_saved = |_: &ArtifactView, destination: &Path| {
            output::notice(&format!("{}: {}", view.key, destination.display()));
            Ok(())
        };
        artifacts::download_files(
            client,
            dir,
            true,
            artifacts::DownloadRequest { attempt, files, are_whole_artifacts: true },
            on_saved,
        )
        .await?;
    }
    Ok(())
}

/// Returns a file's path within the output folder. Step summaries, whose artifact name starts with a dot, go
/// into their job's folder.
fn local_path(job: &str, artifact: &ArtifactView) -> String {
    match artifact.name.as_str() {
        "" => format!("{job}/{}", artifact.path),
        name if name.starts_with('.') => format!("{job}/{name}/{}", artifact.path),
        name => format!("{name}/{}", artifact.path),
    }
}
