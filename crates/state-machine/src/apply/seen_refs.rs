//! Remembers where each ref of a repository was, so that a change is built also without a webhook (docs/adr/0064).

use std::sync::Arc;

use cluster_state::RefMove;
use domain::{Reply, RepoId, not_found};
use serde::{Deserialize, Serialize};

use super::{AcceptDelivery, ApplyCommand, ApplyContext, ApplyResult, changed_meanwhile};
use crate::Authority;

/// Records moves together with the deliveries that build them, so that a new leader neither loses nor repeats one.
/// Refused if a ref is no longer where its move begins.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveRefs {
    pub repo: RepoId,
    pub moves: Vec<RefMove>,
    pub deliveries: Vec<AcceptDelivery>,
}

impl ApplyCommand for MoveRefs {
    const ADDS_WORK: bool = true;

    /// The node that registers a repository makes its first list.
    fn authority(&self) -> Authority {
        Authority::Member
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if !context.state.repos.contains(&self.repo) {
            return Err(not_found("repository", self.repo));
        }
        let key = |one: &RefMove| (self.repo, Arc::clone(&one.git_ref));
        if let Some(stale) =
            self.moves.iter().find(|one| context.state.seen_refs.get(&key(one)) != one.from.as_ref())
        {
            return Err(changed_meanwhile(format!("ref {}", stale.git_ref)));
        }
        // The deliveries of one move have the same payload, so only the first can be refused.
        for delivery in &self.deliveries {
            delivery.apply(context)?;
        }
        for one in &self.moves {
            match &one.to {
                Some(commit) => context.state.seen_refs.insert(key(one), Arc::clone(commit)),
                None => context.state.seen_refs.remove(&key(one)),
            };
        }
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Makes the next comparison begin again, without building what has changed until then.
    pub(super) fn forget_seen_refs(&mut self, repo: RepoId) {
        let names = Vec::from_iter(self.state.seen_refs_of(repo).map(|(name, _)| Arc::clone(name)));
        for name in names.into_iter().chain([Arc::default()]) {
            self.state.seen_refs.remove(&(repo, name));
        }
    }
}
