//! An ad hoc job that runs at certain times.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{NewRun, PersonId, RunId, Schedule, SinceFormat, TokenId};

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct JobSchedule {
    /// Its `path` is empty.
    pub times: Schedule,
    pub job: Arc<ScheduledJob>,
    pub owner: ScheduleOwner,
    /// The run of the last time that has started one.
    pub last_run: Option<RunId>,
    /// Why the last time has started no run. Empty if it has.
    pub error: String,
    /// The token with which it was last changed. None if an earlier release has stored it.
    pub changed_with: SinceFormat<7, Option<TokenId>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduledJob {
    /// The job in the API's form, as JSON.
    pub request: String,
    /// What `request` becomes. Each time gives it a new id.
    pub run: NewRun,
}

impl Hash for ScheduledJob {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.request.hash(hasher);
    }
}

/// Whose rights the runs have. A person's tokens and sessions expire, so the person stands in their place.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ScheduleOwner {
    Token(TokenId),
    Person(PersonId),
}
