//! Records what a list of refs has shown, and that a ref is gone (docs/adr/0064).

use std::sync::Arc;

use cluster_state::RefMove;
use domain::{Capability, MoveSource, RefPresence, Reply, RepoId, not_found};
use serde::{Deserialize, Serialize};

use super::ref_histories::forget_oldest_refs;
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
        let has_histories = context.has(Capability::RefHistory);
        let has_history = |one: &RefMove| has_histories && one.git_ref.starts_with("refs/");
        let is_stale = |one: &&RefMove| match has_history(one) {
            true => context.state.head_of(self.repo, &one.git_ref) != one.from.as_deref(),
            false => context.state.seen_refs.get(&key(one)) != one.from.as_ref(),
        };
        if let Some(stale) = self.moves.iter().find(is_stale) {
            return Err(changed_meanwhile(format!("ref {}", stale.git_ref)));
        }
        // The deliveries of one move have the same payload, so only the first can be refused.
        for delivery in &self.deliveries {
            delivery.accept(context, MoveSource::List)?;
        }
        for one in &self.moves {
            match &one.to {
                _ if has_history(one) => {
                    context.update_ref(self.repo, &one.git_ref, |history| match &one.to {
                        Some(commit) => history.set_head(commit),
                        None => history.set_presence(RefPresence::Gone),
                    })
                }
                Some(commit) => drop(context.state.seen_refs.insert(key(one), Arc::clone(commit))),
                None => drop(context.state.seen_refs.remove(&key(one))),
            }
        }
        if self.deliveries.is_empty() {
            forget_oldest_refs(context.state, self.repo);
        }
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Makes the next comparison begin again, without building what has changed until then. The histories stay.
    pub(super) fn forget_seen_refs(&mut self, repo: RepoId) {
        let names = Vec::from_iter(self.state.seen_refs_of(repo).map(|(name, _)| Arc::clone(name)));
        for name in names.into_iter().chain([Arc::default()]) {
            self.state.seen_refs.remove(&(repo, name));
        }
    }
}
