//! Has the statements about artifacts signed, merged and expired.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io;
use std::time::Duration;

use cluster_state::ClusterState;
use common::tasks::Task;
use domain::AttemptId;
use domain::settings::PROVENANCE_DAYS;
use provenance::compaction;
use provenance::signer::{self, Signer};
use ractor::ActorProcessingErr;
use state_machine::CreateProvenanceKey;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::leader::{LeaderContext, Options};

const MAX_BATCH: usize = 256;
const RETRY_DELAY: Duration = Duration::from_secs(5);
const COMPACTION_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) async fn run(queue: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    tokio::select! {
        () = stop.cancelled() => Ok(()),
        never = sign_regularly(&queue) => match never {},
        never = compact_regularly(&queue) => match never {},
    }
}

async fn sign_regularly(queue: &LeaderContext) -> Infallible {
    // When each attempt last failed. Those that never did go first, so that a lost node holds up no others.
    let mut failures = BTreeMap::<AttemptId, Instant>::new();
    loop {
        let unsigned = queue.replica.state().unsigned.clone();
        failures.retain(|id, _| unsigned.contains(id));
        let failed = BTreeSet::from_iter(failures.keys().map(AttemptId::to_string));
        // A failure of a whole batch has no attempt as its subject.
        let is_unsigned =
            |subject: &str| if subject.is_empty() { !unsigned.is_empty() } else { failed.contains(subject) };
        queue.tasks().retain_subjects(Task::Signing, is_unsigned);
        let new = unsigned.iter().map(|(id, _)| id).filter(|id| !failures.contains_key(id));
        let due = failures.iter().filter(|(_, at)| at.elapsed() >= RETRY_DELAY).min_by_key(|(_, at)| **at);
        let batch = Vec::from_iter(new.take(MAX_BATCH).chain(due.map(|(id, _)| id)).copied());
        if !batch.is_empty()
            && let Err(error) = sign(queue, &batch, &mut failures).await
        {
            queue.tasks().record_failure(Task::Signing, "", &error.to_string());
            sleep(RETRY_DELAY).await;
        } else if batch.len() < MAX_BATCH {
            sleep(queue.options.reconcile).await;
        }
    }
}

async fn sign(
    queue: &LeaderContext,
    batch: &[AttemptId],
    failures: &mut BTreeMap<AttemptId, Instant>,
) -> io::Result<()> {
    let storage = &queue.storage;
    let vault = &queue.options.outbox.vault;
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
        if let Err(error) = signer.add(*attempt).await {
            failures.insert(*attempt, Instant::now());
            queue.tasks().record_failure(Task::Signing, &attempt.to_string(), &error.to_string());
        }
    }
    signer.commit().await.inspect(|()| queue.tasks().record_success(Task::Signing, ""))
}

async fn compact_regularly(queue: &LeaderContext) -> Infallible {
    loop {
        let keep = statement_retention(&queue.replica.state(), &queue.options);
        let step = queue
            .tasks()
            .watch(Task::StatementCompaction, compaction::step(&queue.storage, clock::now(), keep))
            .await;
        queue.tasks().record(Task::StatementCompaction, &step);
        match step {
            Ok(true) => {}
            Ok(false) => sleep(COMPACTION_INTERVAL).await,
            Err(_) => sleep(queue.options.retention_every).await,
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
