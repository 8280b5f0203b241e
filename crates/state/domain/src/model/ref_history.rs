//! The record of a ref's last moves, and the rules that tell a new move from a known one (docs/adr/0064).

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{DeliveryId, Event, EventKind, LogIndex, Timestamp};

/// How many moves of one ref are remembered. Git recognizes an older one as late.
pub const MAX_REF_STEPS: usize = 16;

/// If more tags are pushed at once, their runs wait for an approval. GitHub starts nothing for them.
pub const MAX_TAGS_AT_ONCE: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RefClass {
    Branch,
    Tag,
    PullRequest,
}

impl RefClass {
    #[must_use]
    pub fn from_name(git_ref: &str) -> Self {
        if git_ref.starts_with("refs/heads/") {
            Self::Branch
        } else if git_ref.starts_with("refs/tags/") {
            Self::Tag
        } else {
            Self::PullRequest
        }
    }
}

/// What is known about a branch, a tag or the head of a pull request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RefHistory {
    /// In the order of their reports. Without the late ones, that is also the order in which they happened.
    pub steps: Vec<RefStep>,
    /// The last commit of a branch for which path filters were asked. Empty for a new branch, and None before the
    /// first push.
    pub filtered: Option<Arc<str>>,
    /// The full name of a pull request's branch. Empty for a fork, and for other refs.
    pub branch: Arc<str>,
    /// When the ref last moved, went or returned.
    pub changed_at: Timestamp,
}

/// One move of a ref.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RefStep {
    /// Empty if the ref was created, or if the report does not say.
    pub before: Arc<str>,
    pub commit: Arc<str>,
    /// Empty while nobody knows.
    pub pusher: Arc<str>,
    /// The delivery that builds the move, which may be gone by now. None for a move that was only recorded.
    pub delivery: Option<DeliveryId>,
    /// The entry that accepted the delivery.
    pub accepted: LogIndex,
    /// The start of the digest of the move's webhook. None until that has arrived.
    pub webhook: Option<[u8; 8]>,
    /// Whether Troupe has found the move in a list or a feed.
    pub is_found: bool,
    pub is_by_job: bool,
    /// Whether its workflows have got runs, which may be deleted by now.
    pub is_built: bool,
    pub order: MoveOrder,
    pub presence: RefPresence,
}

/// Whether a move happened after those that were reported before it. In doubt, its expansion asks git.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MoveOrder {
    InOrder,
    ProbablyInOrder,
    ProbablyLate,
    Late,
}

/// What became of a ref while it was at a commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RefPresence {
    Present,
    /// It was deleted, its pull request was closed, or a list has lacked it.
    Gone,
    Returned,
}

/// What the expansion of a delivery has found out about its move.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveFinding {
    /// The expansion has failed.
    #[default]
    Unread,
    /// A newer commit of the ref was reported or built first.
    Late,
    /// The move is in order, but no filter was asked, as after `[skip ci]` or the push of a job.
    Skipped,
    /// The move is in order, and the workflows' filters were asked.
    Filtered,
}

/// Where the report of a move comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MoveSource {
    /// A webhook that has arrived or was fetched, with the start of its digest.
    Webhook([u8; 8]),
    /// The forge's list of past pushes.
    Feed,
    /// A list of the refs as they are now.
    List,
}

impl MoveSource {
    #[must_use]
    pub fn from_digest(digest: &[u8; 32]) -> Self {
        Self::Webhook(std::array::from_fn(|index| digest[index]))
    }

    #[must_use]
    pub fn webhook(self) -> Option<[u8; 8]> {
        match self {
            Self::Webhook(digest) => Some(digest),
            Self::Feed | Self::List => None,
        }
    }
}

/// What a report means for its ref.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MoveNews {
    Move,
    /// The step with this index is the same move.
    Repeat {
        step: usize,
        delivery: DeliveryId,
    },
    /// A branch or tag is back at the commit where it went.
    Return,
}

impl RefStep {
    /// Returns a move that needs no build, such as one of a repository's first list.
    #[must_use]
    pub fn without_delivery(commit: Arc<str>) -> Self {
        Self {
            before: Arc::default(),
            commit,
            pusher: Arc::default(),
            delivery: None,
            accepted: 0,
            webhook: None,
            is_found: false,
            is_by_job: false,
            is_built: false,
            order: MoveOrder::InOrder,
            presence: RefPresence::Present,
        }
    }

    #[must_use]
    pub fn is_late(&self) -> bool {
        matches!(self.order, MoveOrder::ProbablyLate | MoveOrder::Late)
    }

    /// Returns whether the step only records that the forge has listed an old commit.
    #[must_use]
    pub fn is_stale_listing(&self) -> bool {
        self.order == MoveOrder::Late && self.is_found && self.webhook.is_none() && !self.is_built
    }

    #[must_use]
    pub fn is_in_doubt(&self) -> bool {
        matches!(self.order, MoveOrder::ProbablyInOrder | MoveOrder::ProbablyLate)
    }
}

impl RefHistory {
    /// Returns the newest move, also of a ref that is gone.
    #[must_use]
    pub fn newest(&self) -> Option<&RefStep> {
        self.steps.iter().rfind(|step| !step.is_late())
    }

    /// Returns the ref's commit, or None if the ref is gone.
    #[must_use]
    pub fn head(&self) -> Option<&Arc<str>> {
        self.newest().filter(|step| step.presence != RefPresence::Gone).map(|step| &step.commit)
    }

    /// Returns whether the ref was deleted, or its pull request was closed.
    #[must_use]
    pub fn is_gone(&self) -> bool {
        self.newest().is_some_and(|step| step.presence == RefPresence::Gone)
    }

    /// Returns the last moves to a commit, newest first.
    pub fn steps_to(&self, commit: &str) -> impl Iterator<Item = &RefStep> {
        self.steps.iter().rev().filter(move |step| *step.commit == *commit)
    }

    /// Returns whether the event begins where the ref is, and leads elsewhere.
    #[must_use]
    pub fn is_continued_by(&self, event: &Event) -> bool {
        event.before != event.commit && self.head().is_some_and(|head| **head == *event.before)
    }

    /// Decides whether a report is news. Webhooks, feeds and lists all come through here. `remembers_body` says whether
    /// the body of a delivery's webhook still counts.
    #[must_use]
    pub fn classify(
        &self,
        event: &Event,
        source: MoveSource,
        remembers_body: impl Fn(DeliveryId) -> bool,
    ) -> MoveNews {
        let repeat = |is_same: &dyn Fn(&RefStep) -> bool| {
            let mut same = self.steps.iter().enumerate().rev().filter(|(_, one)| is_same(one));
            same.find_map(|(step, one)| Some(MoveNews::Repeat { step, delivery: one.delivery? }))
        };
        let has_commit = |step: &RefStep| *step.commit == *event.commit;
        let is_back =
            self.newest().is_some_and(|step| has_commit(step) && step.presence != RefPresence::Present);
        let is_reopened = is_back && event.ref_move.as_ref().is_some_and(|facts| facts.is_reopening);
        let lacks_its_webhook =
            |step: &RefStep| has_commit(step) && step.webhook.is_none() && step.order != MoveOrder::Late;
        let has_body =
            |step: &RefStep| step.webhook == source.webhook() && step.delivery.is_some_and(&remembers_body);
        let is_unannounced = |index: usize| self.steps[index].is_found && self.steps[index].webhook.is_none();
        // A ref may be created again with the body of its first creation.
        let may_be_recreated =
            event.kind == EventKind::Push && event.before.is_empty() && self.head().is_none() && !is_back;
        let known = match source {
            // The comparison has already left out what is known.
            MoveSource::List => return MoveNews::Move,
            MoveSource::Feed => repeat(&has_commit),
            // Late webhooks of the moves that a list has passed over can lead up to the move that it has found.
            MoveSource::Webhook(_)
                if self.find_possible_head(&event.commit).is_some_and(is_unannounced) && !is_reopened =>
            {
                repeat(&lacks_its_webhook)
            }
            // Somebody may push a branch back and forth, and some forges then send the same body again.
            MoveSource::Webhook(_) if self.is_continued_by(event) => None,
            MoveSource::Webhook(_) => repeat(&has_body)
                .filter(|_| !event.is_build_request() && !may_be_recreated)
                .or_else(|| repeat(&lacks_its_webhook).filter(|_| !is_reopened)),
        };
        let is_return = is_back && event.kind == EventKind::Push && !event.is_build_request();
        known.unwrap_or(if is_return { MoveNews::Return } else { MoveNews::Move })
    }

    /// Returns whether a webhook creates a tag that has been gone since its last move. `is_recognized` says whether
    /// another copy of a delivery's webhook would still be known by its id.
    #[must_use]
    pub fn is_tag_recreated_by(
        &self,
        event: &Event,
        source: MoveSource,
        is_recognized: impl Fn(DeliveryId) -> bool,
    ) -> bool {
        let creates_tag = RefClass::from_name(&event.git_ref) == RefClass::Tag
            && event.kind == EventKind::Push
            && event.before.is_empty()
            && !event.is_build_request();
        let was_gone = self.newest().is_some_and(|step| step.presence != RefPresence::Present);
        // A list may have lacked the tag by mistake, so the webhook must not be a late one of an earlier move.
        let may_belong_to = |step: &RefStep| match step.webhook {
            None => step.is_found && *step.commit == *event.commit,
            known => known == source.webhook() && !step.delivery.is_some_and(&is_recognized),
        };
        creates_tag && was_gone && source.webhook().is_some() && !self.steps.iter().any(may_belong_to)
    }

    /// Recognizes the newest move by its two commits, whatever the body of the webhook is.
    #[must_use]
    pub fn match_newest_move(&self, event: &Event) -> Option<MoveNews> {
        // Scripts that ask for another build of a branch often send zeros as `before`.
        let is_new_tag = RefClass::from_name(&event.git_ref) == RefClass::Tag && !event.is_build_request();
        let index = self.steps.iter().rposition(|step| !step.is_late())?;
        let step = &self.steps[index];
        let is_same = (is_new_tag || !event.before.is_empty())
            && *step.before == *event.before
            && *step.commit == *event.commit
            && step.presence == RefPresence::Present;
        step.delivery.filter(|_| is_same).map(|delivery| MoveNews::Repeat { step: index, delivery })
    }

    /// Places a new move by its two commits alone.
    #[must_use]
    pub fn guess_order(&self, event: &Event, source: MoveSource) -> MoveOrder {
        let Some(newest) = self.newest() else { return MoveOrder::InOrder };
        let was_there =
            self.steps.iter().any(|step| *step.commit == *event.commit || *step.before == *event.commit);
        let was_passed =
            !event.before.is_empty() && self.steps.iter().any(|step| *step.before == *event.before);
        if source == MoveSource::List {
            // The list may be older than the last webhook.
            MoveOrder::ProbablyInOrder
        } else if self.is_continued_by(event) {
            let has_doubt = was_there || self.steps.last().is_some_and(RefStep::is_in_doubt);
            if has_doubt { MoveOrder::ProbablyInOrder } else { newest.order }
        } else if *newest.commit == *event.commit {
            // A move that seems late may yet turn out to have left this commit.
            if self.steps.iter().any(RefStep::is_in_doubt) {
                MoveOrder::ProbablyInOrder
            } else {
                newest.order
            }
        } else if was_there || was_passed {
            MoveOrder::ProbablyLate
        } else {
            MoveOrder::ProbablyInOrder
        }
    }

    /// Adds a move. A full history forgets the oldest one that is not the head.
    pub fn push(&mut self, step: RefStep) {
        // A list that stays stale must not crowd out the real moves.
        self.steps.retain(|old| !(old.is_stale_listing() && old.commit == step.commit));
        // Most refs move once, and a growing vector would reserve four steps for each.
        self.steps.reserve_exact(1);
        self.steps.push(step);
        if self.steps.len() > MAX_REF_STEPS {
            let is_first_the_head = self.steps[1..].iter().all(RefStep::is_late);
            self.steps.remove(usize::from(is_first_the_head));
        }
    }

    pub fn set_presence(&mut self, presence: RefPresence) {
        if let Some(newest) = self.steps.iter_mut().rfind(|step| !step.is_late()) {
            newest.presence = presence;
        }
    }

    /// Returns the index of a move to this commit that may be the ref's last one, because all after it are in doubt.
    #[must_use]
    pub fn find_possible_head(&self, commit: &str) -> Option<usize> {
        let certain = self.steps.iter().rposition(|step| step.order == MoveOrder::InOrder).unwrap_or(0);
        let found =
            self.steps.iter().rposition(|step| *step.commit == *commit && step.order != MoveOrder::Late);
        found.filter(|index| *index >= certain)
    }

    /// Puts the head where a list has it, without a build.
    pub fn set_head(&mut self, commit: &Arc<str>) {
        let Some(index) = self.find_possible_head(commit) else {
            return self.push(RefStep::without_delivery(Arc::clone(commit)));
        };
        for (at, step) in self.steps.iter_mut().enumerate().skip(index).filter(|(_, step)| step.is_in_doubt())
        {
            step.order = if at == index { MoveOrder::ProbablyInOrder } else { MoveOrder::ProbablyLate };
        }
        if self.head().is_none() {
            self.set_presence(RefPresence::Returned);
        }
    }
}

impl Event {
    /// Returns whether the event says that its ref has a new commit. The label of a pull request does not.
    #[must_use]
    pub fn moves_ref(&self) -> bool {
        (self.kind == EventKind::Push || self.ref_move.is_some())
            && self.git_ref.starts_with("refs/")
            && !self.commit.is_empty()
            && !self.is_trial()
    }

    /// Returns whether a push names no earlier commit and creates no ref. A script may send that to build any commit.
    #[must_use]
    pub fn is_build_request(&self) -> bool {
        self.kind == EventKind::Push && self.before.is_empty() && self.ref_move.is_none()
    }

    /// Returns whether the event has come from a push, and nobody knows whose.
    #[must_use]
    pub fn lacks_pusher(&self) -> bool {
        self.sender.is_empty()
            && matches!(self.kind, EventKind::Push | EventKind::PullRequest | EventKind::PullRequestTarget)
    }

    #[must_use]
    pub fn is_among_many_tags(&self) -> bool {
        self.ref_move.as_ref().is_some_and(|facts| facts.is_among_many_tags)
    }

    pub fn mark_as_among_many_tags(&mut self) {
        Arc::make_mut(self.ref_move.get_or_insert_default()).is_among_many_tags = true;
    }
}
