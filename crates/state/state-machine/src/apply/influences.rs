//! Records what makes an attempt less trusted than its run. Nothing is ever taken back.

use cluster_state::JobView;
use domain::limits::MAX_NAME_BYTES;
use domain::planted_bugs::{Rule, is_lifted};
use domain::{AttemptId, Capability, Fence, Influence, InfluenceCause, NodeId, Reply, invalid};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Beyond this many, an influence is recorded only if it changes a decision.
const MAX_LISTED: usize = 16;
/// Bounds what a node can add to one attempt.
const MAX_INFLUENCES: usize = 256;

/// Says what an open attempt is about to get. Its node must wait for the reply before it hands that over.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddInfluences {
    pub attempt: AttemptId,
    pub fence: Fence,
    pub node: NodeId,
    pub influences: Vec<Influence>,
}

impl AddInfluences {
    /// Leaves out what is recorded already. Returns None if there is nothing to propose.
    #[must_use]
    pub fn only_new(mut self, state: &JobView) -> Option<Self> {
        self.influences.retain(|one| is_news(state.influences_on(self.attempt), one));
        (!self.influences.is_empty()).then_some(self)
    }
}

fn is_news(known: &[Influence], new: &Influence) -> bool {
    // `OldRule::TrustedNamedRefs` excuses a named ref, so it cannot stand for another cause of its level.
    let changes_decision = matches!(new.cause, InfluenceCause::Shell { .. } | InfluenceCause::Trial)
        || known.iter().all(|one| one.level > new.level || one.is_named_ref() && !new.is_named_ref());
    !known.contains(new) && (known.len() < MAX_LISTED || changes_decision)
}

impl ApplyCommand for AddInfluences {
    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        context.check_open(self.attempt, self.fence, self.node)?;
        if context.state.influences_on(self.attempt).len() + self.influences.len() > MAX_INFLUENCES {
            return Err(invalid("influences", format!("an attempt can have at most {MAX_INFLUENCES}")));
        }
        let is_too_long = |one: &Influence| match &one.cause {
            InfluenceCause::Shell { by: text, .. }
            | InfluenceCause::Source(text)
            | InfluenceCause::NamedRef(text)
            | InfluenceCause::OtherRun(text)
            | InfluenceCause::Pool(text) => text.len() > 2 * MAX_NAME_BYTES,
            InfluenceCause::Trial | InfluenceCause::FailedJob | InfluenceCause::SharedVolume => false,
        };
        if self.influences.iter().any(is_too_long) {
            return Err(invalid("influences", "a name is too long"));
        }
        context.influence_open_attempt(self.attempt, self.influences.iter().cloned());
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Like [`Self::add_influences`], for an attempt that may have its volumes already.
    pub(super) fn influence_open_attempt(
        &mut self,
        attempt: AttemptId,
        new: impl IntoIterator<Item = Influence>,
    ) {
        let could_install_tools = self.state.may_install_tools(attempt);
        let known = self.state.influences_on(attempt).len();
        self.add_influences(attempt, new);
        if could_install_tools && !self.state.may_install_tools(attempt) {
            self.abandon_tools(attempt);
        }
        // Attempts that share volumes pass an influence on to each other, until none is new.
        if self.state.influences_on(attempt).len() > known {
            self.abandon_spoiled_volumes(attempt);
        }
    }

    pub(super) fn add_influences(&mut self, attempt: AttemptId, new: impl IntoIterator<Item = Influence>) {
        let mut new = new.into_iter().peekable();
        if new.peek().is_none() || !self.has(Capability::Influences) || is_lifted(Rule::Influences) {
            return;
        }
        let mut all = self.state.influences_on(attempt).to_vec();
        for one in new {
            if is_news(&all, &one) {
                all.push(one);
            }
        }
        self.state.influences.insert(attempt, all.into());
    }

    /// Gives the repository's next jobs on the attempt's node new volumes of tools. Nothing needs to be removed in time
    /// that way.
    pub(super) fn abandon_tools(&mut self, attempt: AttemptId) {
        let state = &*self.state;
        if let Some((repo, job)) = state.repo_of(attempt.job.run).zip(state.jobs.get(&attempt.job)) {
            let key = (repo, job.node);
            let generation = state.tool_generations.get(&key).map_or(1, |last| last + 1);
            self.state.tool_generations.insert(key, generation);
        }
    }
}
