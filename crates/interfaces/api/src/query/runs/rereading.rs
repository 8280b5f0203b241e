//! Chooses between a rerun that copies its jobs, and one that reads its workflow again.

use expansion::delivery::{RereadError, needs_rereading};
use state_machine::{Command, RereadRun, StartRerun};

use super::RunQueries;
use crate::Api;
use crate::problem::{Code, Problem};

impl RunQueries {
    /// Check the caller's right first, because this may ask git servers.
    pub(crate) async fn rerun_command(&self, api: &Api, rerun: StartRerun) -> Result<Command, Problem> {
        if !needs_rereading(&self.state, rerun.of, rerun.scope) {
            return Ok(rerun.into());
        }

        let run = Box::pin(api.sources.reread(&self.state, rerun.of)).await.map_err(|error| match error {
            RereadError::Refused(refusal) => refusal.into(),
            RereadError::Unavailable(_) | RereadError::StillFails(_) => {
                Problem::new(Code::Conflict, error.to_string())
            }
        })?;
        Ok(RereadRun { rerun: StartRerun { id: run.id, ..rerun }, run: run.into() }.into())
    }

    #[must_use]
    pub fn can_be_reread(&self, run: domain::RunId) -> bool {
        self.state.check_rereadable(run).is_ok()
    }
}
