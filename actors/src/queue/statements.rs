//! Has the statements about artifacts signed, merged and expired.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::time::Duration;

use domain::settings::PROVENANCE_DAYS;
use domain::{AttemptId, ClusterState, CreateProvenanceKey};
use provenance::compaction;
use provenance::signer::{self, Signer};
use ractor::ActorProcessingErr;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::{Options, QueueContext};

const MAX_BATCH: usize = 256;
const RETRY_DELAY: Duration = Duration::from_secs(5);
const COMPACTION_INTERVAL: Duration = Duration::from_secs(5);

pub(super) async fn run(queue: QueueContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    tokio::select! {
        () = stop.cancelled() => Ok(()),
        never = sign_regularly(&queue) => match never {},
        never = compact_regularly(&queue) => match never {},
    }
}

async fn sign_regularly(queue: &QueueContext) -> Infallible {
    // When each attempt last failed. Those that never did go first, so that a lost node holds up no others.
    let mut failures = BTreeMap::<AttemptId, Instant>::new();
    loop {
        let unsigned = queue.replica.state().unsigned.clone();
        failures.retain(|id, _| unsigned.contains(id));
        let new = unsigned.iter().map(|(id, _)| id).filter(|id| !failures.contains_key(id));
        let due = failures.iter().filter(|(_, at)| at.elapsed() >= RETRY_DELAY).min_by_key(|(_, at)| **at);
        let batch = Vec::from_iter(new.take(MAX_BATCH).chain(due.map(|(id, _)| id)).copied());
        if !batch.is_empty()
            && let Err(error) = sign(queue, &batch, &mut failures).await
        {
            tracing::warn!(%error, "cannot sign statements about artifacts; trying again");
            sleep(RETRY_DELAY).await;
        } else if batch.len() < MAX_BATCH {
            sleep(queue.options.reconcile).await;
        }
    }
}

async fn sign(
    queue: &QueueContext,
    batch: &[AttemptId],
    failures: &mut BTreeMap<AttemptId, Instant>,
) -> io::Result<()> {
    let (storage, vault) = (&queue.storage, &queue.options.outbox.vault);
    if queue.replica.state().provenance_keys.is_empty() {
        if !crate::keys::may_seal(&queue.replica.state(), storage.parts().node, &vault.key_ids()) {
            return Err(io::Error::other(
                "this node's secrets.key_file differs from that of the other nodes",
            ));
        }
        let create = CreateProvenanceKey(signer::new_key(vault, clock::now())?);
        storage.propose_and_apply(create.into()).await.map_err(io::Error::other)?;
    }
    let state = queue.replica.state();
    let mut signer = Signer::new(storage, &state, vault, clock::now())?;
    for attempt in batch {
        if let Err(error) = signer.add(*attempt).await
            && failures.insert(*attempt, Instant::now()).is_none()
        {
            tracing::warn!(%attempt, %error, "cannot sign the statements of an attempt; trying again");
        }
    }
    signer.commit().await
}

async fn compact_regularly(queue: &QueueContext) -> Infallible {
    loop {
        let keep = statement_retention(&queue.replica.state(), &queue.options);
        match compaction::step(&queue.storage, clock::now(), keep).await {
            Ok(true) => {}
            Ok(false) => sleep(COMPACTION_INTERVAL).await,
            Err(error) => {
                tracing::warn!(%error, "cannot merge or expire statements; trying again");
                sleep(queue.options.retention_every).await;
            }
        }
    }
}

/// Returns the longest time that any member asks for, and at least that of runs. None if nothing may be deleted.
fn statement_retention(state: &ClusterState, options: &Options) -> Option<Duration> {
    let longest = Duration::from_secs(state.largest_setting(&PROVENANCE_DAYS).saturating_mul(24 * 3600));
    let longest = longest
        .max(options.statement_retention)
        .max(Duration::from_millis(options.retention.agreed_in(state).run_millis?));
    state.is_agreed_for_deletion(&PROVENANCE_DAYS).then_some(longest)
}
