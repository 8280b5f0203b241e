//! Hands leadership over to another voter: before the leader stops, before it is removed, when it cannot
//! work, or on request.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use domain::NodeId;
use tokio::sync::watch;
use tokio::time::Instant;

use super::rules::{LeaderView, MIN_FAULT_TOLERANT_VOTERS, successor};
use super::{Members, MembersError};
use crate::disk_space::Space;
use crate::status::Leadership;

impl Members {
    /// Transfers leadership to `to`, or by default to the voter with the most complete log. Returns the new
    /// leader. This node continues as a follower.
    pub(crate) async fn hand_over(&self, to: Option<NodeId>) -> Result<NodeId, MembersError> {
        let Some((observed, _)) = self.leader_view() else { return Err(MembersError::Unavailable) };
        let target = match to {
            Some(node) if node.0 == observed.me => return Ok(node),
            Some(node) => {
                self.check_can_lead(&observed, node)?;
                node.0
            }
            None => self
                .choose_successor(observed.clone())
                .ok_or_else(|| refused("no other voter can be reached"))?,
        };

        let since = Instant::now();
        let mut leadership = self.leadership.clone();
        self.raft.trigger().transfer_leader(target).await.map_err(refused)?;

        // Another voter than the target may win the election.
        let other_leads =
            leadership.wait_for(|now| now.leader.as_ref().is_some_and(|(id, _)| *id != observed.me));
        let leader = match tokio::time::timeout(self.timings.hand_over_timeout(), other_leads).await {
            Ok(Ok(now)) => now.leader.as_ref().map_or(target, |(id, _)| *id),
            Ok(Err(closed)) => return Err(refused(closed)),
            Err(_) => {
                let timeout = common::duration::format(self.timings.hand_over_timeout().as_millis() as u64);
                return Err(refused(format!("nobody took over within {timeout}; an election follows")));
            }
        };

        let millis = since.elapsed().as_millis() as u64;
        tracing::info!(leader = %NodeId(leader), millis, "handed over leadership");
        Ok(NodeId(leader))
    }

    /// Makes another voter lead, because this node cannot work. It stays the leader if all voters that it
    /// reaches are among `unfit`.
    pub(crate) async fn step_down(&self, unfit: &BTreeSet<NodeId>) -> Result<(), MembersError> {
        let Some((mut observed, _)) = self.leader_view() else { return Ok(()) };
        observed.removed.extend(unfit.iter().map(|node| node.0));
        let target = self
            .choose_successor(observed.clone())
            .ok_or_else(|| refused("no other voter is fit to lead"))?;

        // The request may not arrive although heartbeats do, because it uses another link. The others would then
        // never elect a leader.
        let handed_over = self.hand_over(Some(NodeId(target))).await;
        if handed_over.is_err() && observed.voters().len() >= MIN_FAULT_TOLERANT_VOTERS {
            self.fall_silent().await;
        }
        handed_over.map(drop)
    }

    /// A link that loses large packets still carries small entries, so the log alone does not show that fault.
    fn choose_successor(&self, mut observed: LeaderView) -> Option<u64> {
        for (id, peer) in &mut observed.peers {
            peer.keeps_up &= self.links.has_just_passed(*id);
        }
        successor(&observed, &self.rules)
    }

    /// Sends neither heartbeats nor entries for the time of an election.
    async fn fall_silent(&self) {
        let mut leadership = self.leadership.clone();
        self.is_muted.store(true, Ordering::Relaxed);
        let _unmute = Unmute(self);

        drop(
            tokio::time::timeout(self.timings.hand_over_timeout(), leadership.wait_for(|now| !now.is_me))
                .await,
        );
    }

    /// Checks that `node` is a reachable voter.
    fn check_can_lead(&self, observed: &LeaderView, node: NodeId) -> Result<(), MembersError> {
        let peer = observed.peers.get(&node.0).ok_or(MembersError::NotFound { node })?;
        let name = &peer.address.name;

        if !observed.voters().contains(&node.0) {
            return Err(refused(format!("{name} does not vote; only voters lead")));
        }
        if peer.silent_for > self.rules.reachable_within {
            let silent_for = common::duration::format(peer.silent_for.as_millis() as u64);
            return Err(refused(format!("{name} was not heard for {silent_for}")));
        }
        Ok(())
    }
}

/// Ends a leader's silence, also if the caller stops waiting.
struct Unmute<'a>(&'a Members);

impl Drop for Unmute<'_> {
    fn drop(&mut self) {
        self.0.is_muted.store(false, Ordering::Relaxed);
    }
}

fn refused(why: impl ToString) -> MembersError {
    MembersError::Refused { what: "cannot hand over leadership".to_owned(), why: why.to_string() }
}

/// The pause between hand-overs. The other nodes may be low on space too, and could pass leadership back.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// Hands over leadership whenever this node leads and is low on disk space, because it would otherwise refuse
/// new work for the whole cluster. The successor's disk is not checked; the successor runs the same loop.
pub(crate) async fn hand_over_on_low_disk(
    mut space: watch::Receiver<Space>,
    mut leadership: watch::Receiver<Leadership>,
    members: Arc<Members>,
) {
    loop {
        let is_low = *space.borrow_and_update() != Space::Enough;
        if is_low && leadership.borrow_and_update().is_me {
            match members.hand_over(None).await {
                Ok(leader) => tracing::warn!(%leader, "the disk is nearly full: handed over leadership"),
                Err(error) => {
                    tracing::warn!(%error, "the disk is nearly full, but this node still leads")
                }
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }

        let changed = tokio::select! {
            biased;
            changed = space.changed() => changed,
            changed = leadership.changed() => changed,
        };
        if changed.is_err() {
            return;
        }
    }
}
