//! The finished runs whose traces are not sent yet. Every peer keeps this list, so that any of them can go on when it
//! becomes the leader. Does no I/O.

use std::collections::VecDeque;

use domain::{Change, ChangeId, ChangeSubject, LogIndex, RunChange, RunId};

/// A longer backlog loses its oldest runs.
pub(crate) const MAX_RUNS: usize = 100_000;
const _: () = assert!(MAX_RUNS * size_of::<PendingRun>() <= 4 << 20);

/// A run that waits for its export.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PendingRun {
    pub(crate) id: RunId,
    /// The change that has finished the run.
    pub(crate) finished: ChangeId,
    /// The index of the first job that is not sent. A large run needs several requests.
    pub(crate) next_job: u16,
}

#[derive(Debug)]
pub struct Backlog {
    /// Oldest first.
    runs: VecDeque<PendingRun>,
    /// The last change that was recorded.
    seen: ChangeId,
    /// The first entry that this peer's log did not have when the process started.
    first_new_entry: LogIndex,
    /// Runs that earlier entries have finished need no export. None until this peer has led, or heard from a leader.
    exported_before: Option<LogIndex>,
    /// The last entry whose changes this peer has missed, after a restart or a snapshot.
    last_missed_entry: Option<LogIndex>,
}

impl Backlog {
    /// `last_entry` is the end of this peer's log at the start of the process.
    #[must_use]
    pub fn new(last_entry: LogIndex) -> Self {
        Self {
            runs: VecDeque::new(),
            seen: ChangeId::default(),
            first_new_entry: last_entry + 1,
            exported_before: None,
            last_missed_entry: None,
        }
    }

    /// Returns the id after which [`Self::record`] expects the next changes.
    #[must_use]
    pub fn seen(&self) -> ChangeId {
        self.seen
    }

    /// Notes that this peer has missed the changes up to `gap`.
    pub fn miss(&mut self, gap: ChangeId) {
        self.last_missed_entry = self.last_missed_entry.max(Some(gap.index));
    }

    /// Returns whether runs that need an export may be among the missed changes. Returns true only once for each gap.
    pub fn take_gap(&mut self) -> bool {
        let first_unsent = self.exported_before.unwrap_or(self.first_new_entry);
        self.last_missed_entry.take().is_some_and(|entry| entry >= first_unsent)
    }

    /// Returns whether the leader's position would tell this peer anything.
    #[must_use]
    pub fn needs_position(&self) -> bool {
        let is_gap_open = self.last_missed_entry.is_some_and(|entry| Some(entry) >= self.exported_before);
        !self.runs.is_empty() || is_gap_open
    }

    /// Adds the runs that `changes` finish. They must be all changes up to `seen`. Returns how many older runs had to
    /// make room.
    pub fn record(&mut self, changes: &[Change], seen: ChangeId) -> usize {
        let mut dropped = 0;
        for change in changes {
            if let ChangeSubject::Run { run, how: RunChange::Finished(_), .. } = change.subject
                && change.id.index >= self.exported_before.unwrap_or(0)
            {
                if self.runs.len() == MAX_RUNS {
                    self.runs.pop_front();
                    dropped += 1;
                }
                self.runs.push_back(PendingRun { id: run, finished: change.id, next_job: 0 });
            }
        }
        self.seen = seen;
        dropped
    }

    /// Returns the first entry whose runs may still need an export. The other peers pass it to [`Self::follow`].
    #[must_use]
    pub fn position(&self) -> LogIndex {
        let next = self.runs.front().map_or(self.seen.index + 1, |run| run.finished.index);
        next.max(self.exported_before.unwrap_or(0))
    }

    /// Forgets the runs that the leader has exported. `position` is the leader's.
    pub fn follow(&mut self, position: LogIndex) {
        self.exported_before = self.exported_before.max(Some(position));
        let exported = self.runs.partition_point(|run| run.finished.index < position);
        self.runs.drain(..exported);
    }

    /// Prepares for sending. A peer applies old entries again at each start. Unless a leader has said which of their
    /// runs still wait, it leaves them all out, so that a restart does not repeat thousands of traces.
    pub fn lead(&mut self) {
        self.follow(self.exported_before.unwrap_or(self.first_new_entry));
    }

    #[must_use]
    pub fn waiting_runs(&self) -> usize {
        self.runs.len()
    }

    #[must_use]
    pub fn oldest(&self, limit: usize) -> Vec<PendingRun> {
        self.runs.iter().take(limit).copied().collect()
    }

    /// Removes what a batch has covered, whether the collector has taken or refused it.
    pub fn remove(&mut self, batch: &crate::Batch) {
        while self.runs.front().is_some_and(|run| Some(run.finished) <= batch.last_whole_run) {
            self.runs.pop_front();
        }
        if let Some(rest) = batch.rest
            && let Some(front) = self.runs.front_mut().filter(|front| front.finished == rest.finished)
        {
            *front = rest;
        }
    }
}
