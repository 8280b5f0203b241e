//! Compares the artifacts of two attempts by their manifests.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use cluster_state::ClusterState;
use domain::AttemptId;
use futures::TryStreamExt;
use replication::ClusterStorage;
use storage::artifacts::catalog::{self, ListedArtifact};
use storage::artifacts::named::base_name;
use storage::artifacts::{Entry, Reader};

/// Returns the artifacts that get statements, in the order of their upload. Step summaries are none.
#[must_use]
pub fn artifacts_of(state: &ClusterState, attempt: AttemptId) -> Vec<ListedArtifact> {
    catalog::attempt_artifacts(state, attempt)
        .into_iter()
        .filter(|one| one.name != domain::STEP_SUMMARY)
        .collect()
}

/// Returns the names under which artifacts are compared. The parts of one have the job's index in their names.
pub fn base_names<'a>(all: impl IntoIterator<Item = &'a ListedArtifact>) -> BTreeSet<&'a str> {
    all.into_iter().map(|one| base_name(&one.name)).collect()
}

pub(crate) async fn list(storage: &ClusterStorage, artifact: &ListedArtifact) -> io::Result<Vec<Entry>> {
    Reader::open(Arc::new(storage.clone()), artifact.contents.clone()).await?.files("").try_collect().await
}

/// One path in both attempts, each with the artifact that has it.
#[derive(Default)]
pub struct FilePair<'a>(pub [Option<(&'a ListedArtifact, Entry)>; 2]);

impl FilePair<'_> {
    #[must_use]
    pub fn is_same(&self) -> bool {
        matches!(&self.0, [Some((_, a)), Some((_, b))] if (a.digest, a.mode) == (b.digest, b.mode))
    }
}

/// Pairs the files of the artifacts with this base name, by path.
pub async fn pair<'a>(
    storage: &ClusterStorage,
    sides: [&'a [ListedArtifact]; 2],
    name: &str,
) -> io::Result<BTreeMap<String, FilePair<'a>>> {
    let mut pairs = BTreeMap::<_, FilePair<'_>>::new();
    for (side, artifacts) in sides.into_iter().enumerate() {
        for artifact in artifacts {
            if base_name(&artifact.name) != name {
                continue;
            }
            for file in list(storage, artifact).await? {
                let pair = pairs.entry(file.path.clone()).or_default();
                pair.0[side] = Some((artifact, file));
            }
        }
    }
    Ok(pairs)
}
