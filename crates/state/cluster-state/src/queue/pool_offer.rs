//! Predicts whether a pool's next worker can take a job, from its settings and its last workers (docs/adr/0050).

use std::sync::Arc;

use domain::{Amount, Capability, Job, Pool, Timestamp};

use super::{Mismatch, NodeProfile};
use crate::ClusterState;

/// The least time after which a pool checks whether its machines have changed.
const RECHECK_MILLIS: u64 = 15 * 60 * 1000;

/// What the next worker of a pool may be.
pub struct PoolOffer {
    /// What the settings promise.
    pub promised: NodeProfile,
    /// Workers like the last ones that have joined, oldest first.
    sampled: Vec<NodeProfile>,
    /// None if no samples are taken.
    sampled_at: Option<Timestamp>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Prospect<'a> {
    Expected,
    /// The settings suit the job, but only a real machine can show what the job asks about.
    Unverified,
    /// The settings suit the job, but the last workers did not.
    Refuted {
        why: Mismatch<'a>,
        recheck_at: Timestamp,
    },
    Unsuited(Mismatch<'a>),
}

impl PoolOffer {
    pub fn from_state(state: &ClusterState, pool: &Pool) -> Self {
        let sampled = pool.samples.iter().map(|sample| {
            NodeProfile::unnamed(state, &sample.labels, sample.capacity, Arc::clone(&sample.properties))
                .named_like(&sample.name)
                .with_older_release(*sample.older_release)
        });
        Self {
            promised: NodeProfile::of_pool(state, &pool.settings),
            sampled: sampled.collect(),
            sampled_at: state.release.has(Capability::PoolLessons).then_some(*pool.sampled_at),
        }
    }

    /// For a pool whose next worker is taken on trust.
    pub fn assumed(promised: NodeProfile) -> Self {
        Self { promised, sampled: Vec::new(), sampled_at: None }
    }

    pub fn pool(&self) -> &String {
        &self.promised.traits.pool
    }

    /// Returns the kinds of workers to expect. Never empty.
    pub fn expected(&self) -> &[NodeProfile] {
        if self.sampled.is_empty() { std::slice::from_ref(&self.promised) } else { &self.sampled }
    }

    pub fn prospect<'a>(&'a self, job: &'a Job, wanted: &'a Amount) -> Prospect<'a> {
        let mut refutation = None;
        for worker in &self.sampled {
            let Some(why) = worker.mismatch(job, wanted) else { return Prospect::Expected };
            refutation = Some(why);
        }
        if let Some(why) = self.promised.mismatch(job, wanted) {
            return Prospect::Unsuited(why);
        }
        // A worker takes labels, size and taints from the settings. Attributes and devices are its machine's own.
        let asks_machine =
            job.requirements().require.is_some() || !wanted.devices.is_empty() || *job.needs_network_guard;
        match (self.sampled_at, refutation) {
            (Some(at), Some(why)) => {
                // The pause is as long as the job had waited, so it doubles with each machine that is tried.
                let pause = at.millis_since(job.queued_at).max(RECHECK_MILLIS);
                Prospect::Refuted { why, recheck_at: at.plus_millis(pause) }
            }
            (Some(_), None) if asks_machine => Prospect::Unverified,
            _ => Prospect::Expected,
        }
    }
}
