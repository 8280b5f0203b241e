//! The loop of `actors/src/queue/scheduler.rs` without leases: every node is always a candidate.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use domain::{Fence, NodeId, Reply};
use planner::Planner;
use raft_store::Store;
use state_machine::Placement;

use crate::{Result, jobs};

/// The real scheduler's shortest pause after a plan that placed nothing.
const DEBOUNCE: Duration = Duration::from_millis(2);

pub struct Scheduler {
    store: Store,
    candidates: Arc<BTreeSet<NodeId>>,
    /// None before the first plan, and while a plan is being made.
    planner: Option<Box<Planner>>,
    pub plan_times: Vec<Duration>,
}

impl Scheduler {
    pub fn new(store: &Store) -> Self {
        let state = store.state();
        let candidates = state.nodes.iter().filter(|(_, node)| node.capacity.slots > 0).map(|(id, _)| *id);
        Self {
            store: store.clone(),
            candidates: Arc::new(candidates.collect()),
            planner: None,
            plan_times: Vec::new(),
        }
    }

    /// Waits until jobs can start, and commits their placements. Fails if this voter no longer leads.
    pub async fn place(&mut self) -> Result<(Vec<Placement>, Fence)> {
        let mut applied = self.store.applied();
        loop {
            let placements = self.plan().await?;
            if placements.is_empty() {
                applied.changed().await?;
                tokio::time::sleep(DEBOUNCE).await;
                continue;
            }
            let committed =
                self.store.propose(state_machine::Place { placements: placements.clone() }.into()).await?;
            return match committed.reply {
                Reply::Placed { refused, .. } if refused.is_empty() => {
                    Ok((placements, Fence(committed.index)))
                }
                other => Err(format!("a plan was refused: {other:?}").into()),
            };
        }
    }

    async fn plan(&mut self) -> Result<Vec<Placement>> {
        let state = self.store.state();
        let candidates = Arc::clone(&self.candidates);
        let mut planner = self.planner.take().unwrap_or_default();
        let planning = tokio::task::spawn_blocking(move || {
            let since = Instant::now();
            (planner.plan(&state, &candidates, jobs::now()), since.elapsed(), planner)
        });
        let (plan, took, planner) = planning.await?;
        self.planner = Some(planner);
        self.plan_times.push(took);
        for reservation in plan.reservations {
            jobs::commit(&self.store, reservation.into()).await?;
        }
        Ok(plan.placements)
    }
}
