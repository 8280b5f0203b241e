//! Limits what the steps of a job leave for later steps: outputs, variables, paths, states and post-job parts.
//! Each step is limited by itself, but a job can have thousands.

use crate::budget::Budget;

/// Counts the bytes that steps have passed on. Overwritten values still count.
#[derive(Debug, Clone)]
pub(super) struct CarryOverBudget(Budget);

impl Default for CarryOverBudget {
    fn default() -> Self {
        Self(Budget::mebibytes(32))
    }
}

impl CarryOverBudget {
    /// After an error, the caller must drop the step's values. They are not counted, so that later
    /// steps can still clean up.
    pub(super) fn take(&mut self, bytes: usize) -> Result<(), String> {
        let mut budget = self.0;
        budget.take(bytes).map_err(|over| {
            format!(
                "the outputs, variables and states of the job's steps take {over}; this step's are not kept"
            )
        })?;
        self.0 = budget;
        Ok(())
    }
}
