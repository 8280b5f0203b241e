//! Answers the questions that a job's course has about the workspace, one at a time.

use std::panic::AssertUnwindSafe;
use std::path::PathBuf;

use futures::FutureExt;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use workflow::steps::Found;

use super::hashes;
use super::lead::{Noted, Question};
use super::life::Life;

const PANICKED: &str = "the node's part of this panicked (see the node's log)";

/// The running lookup, if any. Dropping this cancels it.
#[derive(Default)]
pub(super) struct Lookups(JoinSet<Noted>);

impl Lookups {
    pub(super) fn is_idle(&self) -> bool {
        self.0.is_empty()
    }

    /// Waits for the answer. None if nothing is running.
    pub(super) async fn next(&mut self) -> Option<Noted> {
        self.0.join_next().await?.ok()
    }
}

impl Life {
    pub(super) fn look_up(&self, lookups: &mut Lookups, question: Question) {
        match question {
            Question::Hash(patterns) => {
                let (workspace, seen) =
                    (self.directories.workspace.clone(), PathBuf::from(&self.given.workspace.path));
                let respelled: Vec<_> =
                    patterns.iter().map(|one| self.given.workspace.respelled(one)).collect();
                lookups.0.spawn(async move {
                    let stop = CancellationToken::new();
                    let _stop_when_dropped = stop.clone().drop_guard();
                    let hash = tokio::task::spawn_blocking(move || {
                        hashes::hash_files(&workspace, &seen, &respelled, &stop)
                    });
                    Noted::Hash(patterns, hash.await.unwrap_or_else(|_| Err(PANICKED.to_owned())))
                });
            }
            Question::Action(wanted) => {
                let (step, supplier) = (wanted.step.clone(), self.supplier());
                lookups.0.spawn(async move {
                    let found = AssertUnwindSafe(supplier.find(wanted)).catch_unwind().await;
                    Noted::Action(step, found.unwrap_or_else(|_| Found::Unusable(PANICKED.to_owned())))
                });
            }
        }
    }
}
