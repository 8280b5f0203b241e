//! Remembers which trees of the node a job has, so that they can be spares again when it has ended (docs/adr/0104).

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;

use domain::{AttemptId, Fence};
use parking_lot::Mutex;
use safe_fs::Passage;

use crate::store::Spare;

pub struct Loan {
    /// Its directory has what the job did not get.
    pub spare: Spare,
    pub passage: Arc<Passage>,
    /// The path of each entry below the container's root, and its place in the spare.
    pub entries: Vec<(PathBuf, PathBuf)>,
}

impl Loan {
    /// Blocking.
    pub fn take_back(self) -> Spare {
        for (inside, place) in &self.entries {
            // The job may have moved or deleted it. The spare then gets it anew.
            if let Err(error) = self.passage.move_out(inside, place) {
                tracing::debug!(%error, path = %inside.display(), "cannot take files back from a job");
            }
        }
        Spare { is_used: true, ..self.spare }
    }
}

#[derive(Default)]
struct Borrower {
    loans: Vec<Loan>,
    has_ended: bool,
}

#[derive(Default)]
pub struct Loans(Mutex<HashMap<(AttemptId, Fence), Borrower>>);

impl Loans {
    pub fn add(&self, attempt: AttemptId, fence: Fence, loan: Loan) {
        self.0.lock().entry((attempt, fence)).or_default().loans.push(loan);
    }

    /// Call when no process of the job is left.
    pub fn end(&self, attempt: AttemptId, fence: Fence) {
        if let Some(borrower) = self.0.lock().get_mut(&(attempt, fence)) {
            borrower.has_ended = true;
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Returns the latest loan first, because it may lie within an earlier one. Returns none if the job may still run.
    pub fn remove(&self, attempt: AttemptId, fence: Fence) -> Vec<Loan> {
        let borrower = self.0.lock().remove(&(attempt, fence)).filter(|borrower| borrower.has_ended);
        borrower.into_iter().flat_map(|borrower| borrower.loans).rev().collect()
    }
}
