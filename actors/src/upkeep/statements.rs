//! Signs and maintains provenance statements, which say how each artifact was built
//! (docs/adr/0046-provenance.md).
//!
//! One loop signs the statements of the attempts that the state lists as `unsigned`. The other compacts the
//! stored statements: it merges them, and removes those that have expired. The crate `provenance` does the
//! work of both.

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

/// Maximum number of new attempts that are signed in one commit.
const MAX_BATCH: usize = 256;
/// The pause before an attempt or a batch whose signing has failed is tried again.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// The pause after a compaction that has left nothing to do.
const COMPACTION_INTERVAL: Duration = Duration::from_secs(5);
const DAY_SECONDS: u64 = 24 * 3600;
/// The health checks keep the results of a task apart by *subject*. This is the subject for the result of a
/// whole batch. The other subjects are the ids of attempts.
const WHOLE_BATCH: &str = "";

/// When the signing of each attempt last failed.
type Failures = BTreeMap<AttemptId, Instant>;

pub(crate) async fn run(leader: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    tokio::select! {
        () = stop.cancelled() => Ok(()),
        never = sign_regularly(&leader) => match never {},
        never = compact_regularly(&leader) => match never {},
    }
}

async fn sign_regularly(leader: &LeaderContext) -> Infallible {
    let mut failures = Failures::new();

    loop {
        let state = leader.replica.state();
        forget_settled_failures(leader, &state, &mut failures);
        let batch = next_batch(&state, &failures);
        drop(state);

        let signed = if batch.is_empty() { Ok(()) } else { sign(leader, &batch, &mut failures).await };
        match signed {
            // More attempts may wait behind a full batch.
            Ok(()) if batch.len() >= MAX_BATCH => {}
            Ok(()) => sleep(leader.options.reconcile).await,
            Err(error) => {
                leader.tasks().record_failure(Task::Signing, WHOLE_BATCH, &error.to_string());
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// Forgets, here and in the health checks, the failures of attempts that no longer wait for a signature.
fn forget_settled_failures(leader: &LeaderContext, state: &ClusterState, failures: &mut Failures) {
    failures.retain(|id, _| state.unsigned.contains(id));

    let failed = BTreeSet::from_iter(failures.keys().map(AttemptId::to_string));
    leader.tasks().retain_subjects(Task::Signing, |subject| match subject {
        WHOLE_BATCH => !state.unsigned.is_empty(),
        attempt => failed.contains(attempt),
    });
}

/// Returns the attempts to sign next: first those that were never tried, and then at most one whose signing
/// has failed before. So attempts that keep failing, such as those of a lost node, hold up no others.
fn next_batch(state: &ClusterState, failures: &Failures) -> Vec<AttemptId> {
    let new = state.unsigned.iter().map(|(id, _)| *id).filter(|id| !failures.contains_key(id));
    let mut batch = Vec::from_iter(new.take(MAX_BATCH));

    let oldest_failure = failures.iter().min_by_key(|(_, failed_at)| **failed_at);
    if let Some((id, failed_at)) = oldest_failure
        && failed_at.elapsed() >= RETRY_DELAY
    {
        batch.push(*id);
    }
    batch
}

/// Signs a batch. An attempt that cannot be signed is added to `failures`, and does not fail the batch.
async fn sign(leader: &LeaderContext, batch: &[AttemptId], failures: &mut Failures) -> io::Result<()> {
    if leader.replica.state().provenance_keys.is_empty() {
        create_signing_key(leader).await?;
    }

    let state = leader.replica.state();
    let mut signer = Signer::new(&leader.storage, &state, &leader.options.outbox.vault, clock::now())?;
    for attempt in batch {
        if let Err(error) = signer.add(*attempt).await {
            failures.insert(*attempt, Instant::now());
            leader.tasks().record_failure(Task::Signing, &attempt.to_string(), &error.to_string());
        }
    }

    signer.commit().await?;
    leader.tasks().record_success(Task::Signing, WHOLE_BATCH);
    Ok(())
}

/// Creates the cluster's first signing key. It is stored as a secret, so the other nodes must be able to open
/// it.
async fn create_signing_key(leader: &LeaderContext) -> io::Result<()> {
    let vault = &leader.options.outbox.vault;
    let node = leader.storage.parts().node;
    if !crate::keys::may_seal(&leader.replica.state(), node, &vault.key_ids()) {
        return Err(io::Error::other("this node's secrets.key_file differs from that of the other nodes"));
    }

    let create = CreateProvenanceKey(signer::new_key(vault, clock::now())?);
    leader.storage.propose_and_apply(create.into()).await.map_err(io::Error::other)?;
    Ok(())
}

async fn compact_regularly(leader: &LeaderContext) -> Infallible {
    loop {
        let retention = statement_retention(&leader.replica.state(), &leader.options);
        let step = compaction::step(&leader.storage, clock::now(), retention);
        // `watch` only lets the health checks notice a step that takes too long. `record` gives them its
        // result.
        let has_more_to_do = leader.tasks().watch(Task::StatementCompaction, step).await;
        leader.tasks().record(Task::StatementCompaction, &has_more_to_do);

        match has_more_to_do {
            Ok(true) => {}
            Ok(false) => sleep(COMPACTION_INTERVAL).await,
            Err(_) => sleep(leader.options.retention_every).await,
        }
    }
}

/// Returns how long statements are kept, which is at least as long as runs. None if nothing may be deleted, because
/// the peers do not agree on these times.
fn statement_retention(state: &ClusterState, options: &Options) -> Option<Duration> {
    let of_runs = Duration::from_millis(options.retention.agreed_in(state).run_millis?);
    let seconds = options.statement_retention.as_secs();
    let days = state.setting_for_deletion(&PROVENANCE_DAYS, seconds.div_ceil(DAY_SECONDS))?;
    Some(Duration::from_secs(days.saturating_mul(DAY_SECONDS)).max(of_runs))
}
