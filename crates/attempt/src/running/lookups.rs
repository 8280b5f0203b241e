//! Answers the questions that a job's course has about the workspace, one at a time.

use std::panic::AssertUnwindSafe;
use std::path::PathBuf;

use expansion::traced::spawn_blocking;
use futures::FutureExt;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::Instrument;
use workflow::steps::Found;

use super::attempt::Life;
use crate::disk::hashes;
use crate::published::lookup;
use crate::published::supplier::Supplier;
use crate::steps::driver::{Lead, Noted, Question};
use crate::steps::outcome::Cause;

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

pub(super) fn start(running: &Life, lookups: &mut Lookups, question: Question) {
    match question {
        Question::Hash(patterns) => {
            let (workspace, seen) =
                (running.directories.workspace.clone(), PathBuf::from(&running.given.workspace.path));
            let respelled: Vec<_> =
                patterns.iter().map(|one| running.given.workspace.respelled(one)).collect();
            let task = async move {
                let stop = CancellationToken::new();
                let _stop_when_dropped = stop.clone().drop_guard();
                let hash = spawn_blocking(move || hashes::hash_files(&workspace, &seen, &respelled, &stop));
                Noted::Hash(patterns, hash.await.unwrap_or_else(|_| Err(PANICKED.to_owned())))
            };
            lookups.0.spawn(task.in_current_span());
        }
        Question::Action(wanted) => {
            let (step, supplier) =
                (wanted.step.clone(), Supplier::new(&running.parts, &running.given, &running.directories));
            let task = async move {
                let found = AssertUnwindSafe(lookup::find(supplier, wanted)).catch_unwind().await;
                Noted::Action(step, found.unwrap_or_else(|_| Found::Unusable(PANICKED.to_owned())))
            };
            lookups.0.spawn(task.in_current_span());
        }
    }
}

/// Copies the rest of the spool and answers open questions.
pub(super) async fn drain(running: &mut Life) -> Result<(), Cause> {
    let mut lookups = Lookups::default();
    loop {
        if running.tap.pump().await.map_err(Cause::of)? {
            continue;
        }
        // Only a step could use an action, and no more steps run.
        let asked =
            running.tap.lead().and_then(Lead::asked).filter(|asked| matches!(asked, Question::Hash(_)));
        let Some(asked) = asked.cloned() else { return Ok(()) };
        start(running, &mut lookups, asked);
        let answer = tokio::select! {
            () = running.task.kill.cancelled() => None,
            answer = lookups.next() => answer,
        };
        let Some(answer) = answer else { return Ok(()) };
        running.tap.note(answer).await.map_err(Cause::of)?;
    }
}
