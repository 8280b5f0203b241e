//! Answers for one attempt which shortcuts it takes, and which of its work is kept.

use crate::node_payoffs::AttemptPayoffs;
use crate::{Denial, Rights, Situation, Stamp, Terms};

#[derive(Clone)]
pub struct JobShortcuts {
    /// The reason why the attempt takes no shortcut at all, if there is one.
    standing: Result<(Situation, Stamp), Denial>,
    pub rights: Rights,
    pub payoffs: AttemptPayoffs,
}

impl JobShortcuts {
    /// `period_start` comes from [`crate::stamp::period_start`].
    #[must_use]
    pub fn new(
        situation: Result<Situation, Denial>,
        rights: Rights,
        period_start: i128,
        payoffs: AttemptPayoffs,
    ) -> Self {
        let stamp = Stamp::new(period_start, &rights);
        Self { standing: situation.map(|situation| (situation, stamp)), rights, payoffs }
    }

    /// Returns the stamp of the earlier work that the job may take.
    pub fn check_may_take(&self, terms: &Terms) -> Result<&Stamp, Denial> {
        let (situation, stamp) = self.standing.as_ref().map_err(|denial| *denial)?;
        situation.check_may_take(terms)?;
        self.payoffs.check(terms)?;
        Ok(stamp)
    }

    /// Returns the stamp for the job's own work, provided that the job may save caches.
    pub fn check_may_keep(&self, terms: &Terms) -> Result<&Stamp, Denial> {
        let (situation, stamp) = self.standing.as_ref().map_err(|denial| *denial)?;
        situation.check_may_keep(terms)?;
        if situation.check_may_take(terms).is_ok() {
            self.payoffs.check(terms)?;
        }
        Ok(stamp)
    }

    #[must_use]
    pub fn stamp(&self) -> Option<&Stamp> {
        self.standing.as_ref().ok().map(|(_, stamp)| stamp)
    }
}
