//! Makes the missing copies of a blob that this node has.

use std::time::Duration;

use domain::{AddCopies, Blob, Digest, NodeId, Place, Replicas};
use futures::TryStreamExt;
use metrics::counter;

use crate::bulk::{COPIED, FetchError, Wanted};
use crate::metrics::COPIED_BYTES;
use crate::{ANSWER_WITHIN, ClusterStorage, lock};

/// A copy may take this long, plus its size at this speed. A node whose disk hangs still answers pings.
const COPY_WITHIN: Duration = Duration::from_secs(60);
const MIN_BYTES_PER_SECOND: u64 = 250_000;
/// Blobs that one task copies at the same time.
pub(crate) const AT_ONCE: usize = 4;

/// The result of one try.
#[derive(Debug, Default)]
pub(crate) struct Spread {
    /// The places that have the blob now.
    pub(crate) places: Vec<Place>,
    /// Those of them that got it in this try.
    pub(crate) made: Vec<(Digest, Place)>,
    /// Why the others did not take it.
    pub(crate) failures: Vec<String>,
    /// Whether one of them may take it soon. A full disk takes longer than a job should wait.
    pub(crate) is_transient: bool,
}

impl ClusterStorage {
    /// Makes the copies of a blob, and records them if the state lists the blob already.
    pub(crate) async fn spread(&self, blob: Blob) -> Spread {
        let _turn = self.activity.spreading.turn(blob.digest).await;
        let spread = self.make_copies(blob).await;
        if !spread.made.is_empty()
            && self.parts.replica.state().copies.contains(&blob.digest)
            && let Err(error) = self.change(AddCopies { copies: spread.made.clone() }.into()).await
        {
            tracing::debug!(%error, "cannot record new copies; the next survey finds them again");
        }
        spread
    }

    /// While the bucket fails, nodes take the copies.
    async fn make_copies(&self, blob: Blob) -> Spread {
        let places = self.parts.replica.state().places(&blob.digest).to_vec();
        let mut spread = Spread { places, ..Spread::default() };
        if spread.places.is_empty() {
            spread.places.push(self.here());
        }
        if self.uses_bucket(&self.parts.replica.state())
            && !spread.places.contains(&Place::Bucket)
            && !self.is_suspect(Place::Bucket)
        {
            let uploaded = self.upload(blob).await.map_err(|error| {
                tracing::warn!(%error, "cannot store a blob in the bucket; nodes keep it for now");
                self.suspect(Place::Bucket);
                FetchError::Broken(error.to_string())
            });
            self.note(&mut spread, blob, Place::Bucket, uploaded);
        }
        let mut asked = Vec::new();
        while let [node, others @ ..] = &self.candidates(blob, &spread.places, &asked)[..] {
            asked.push(*node);
            let copied = self.copy_to(*node, blob, !others.is_empty()).await;
            self.note(&mut spread, blob, Place::Node(*node), copied);
        }
        spread
    }

    /// Empty if the places are enough.
    fn candidates(&self, blob: Blob, places: &[Place], asked: &[NodeId]) -> Vec<NodeId> {
        let state = self.parts.replica.state();
        let replicas = Replicas::new(&state, self.replicas(&state));
        if replicas.are_enough(places) {
            return Vec::new();
        }
        let mut nodes = replicas.candidates(&blob.digest, places);
        nodes.retain(|node| !asked.contains(node));
        nodes.sort_by_cached_key(|node| self.is_suspect(Place::Node(*node)));
        nodes
    }

    fn note(&self, spread: &mut Spread, blob: Blob, place: Place, copied: Result<(), FetchError>) {
        match copied {
            Ok(()) => {
                counter!(COPIED_BYTES).increment(blob.size);
                spread.places.push(place);
                spread.made.push((blob.digest, place));
            }
            Err(error) => {
                spread.is_transient |= !matches!(error, FetchError::NoRoom);
                spread.failures.push(format!("{}: {error}", self.name(place)));
            }
        }
    }

    async fn copy_to(&self, node: NodeId, blob: Blob, is_one_of_many: bool) -> Result<(), FetchError> {
        let broken = |error: std::io::Error| FetchError::Broken(error.to_string());
        if node == self.parts.node {
            return self.fetch(blob, None).await.map_err(broken);
        }
        if lock(&self.activity.refused).get(&node).is_some_and(|size| *size <= blob.size) {
            return Err(FetchError::NoRoom);
        }
        let hurry = is_one_of_many && !self.is_suspect(Place::Node(node));
        let answer = tokio::select! {
            answer = self.ask(node, Wanted::Copy { blob, from: self.parts.node }) => answer,
            () = tokio::time::sleep(ANSWER_WITHIN), if hurry => {
                self.suspect(Place::Node(node));
                return Err(FetchError::TimedOut(ANSWER_WITHIN));
            }
        };
        if matches!(answer, Err(FetchError::NoRoom)) {
            lock(&self.activity.refused).insert(node, blob.size);
        }
        let limit = COPY_WITHIN + Duration::from_secs(blob.size / MIN_BYTES_PER_SECOND);
        let result =
            tokio::time::timeout(limit, answer?.map_ok(Vec::from).try_concat()).await.map_err(|_| {
                self.suspect(Place::Node(node));
                FetchError::TimedOut(limit)
            })?;
        let result = result.map_err(broken)?;
        match result == COPIED.as_bytes() {
            true => Ok(()),
            false => Err(FetchError::Broken(String::from_utf8_lossy(&result).into_owned())),
        }
    }
}
