//! Limits the total data that a job's steps pass to later steps: outputs, variables, paths, state and
//! post-job hooks. Each step has its own limit, but a job can have thousands of steps.

use super::error::StepError;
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
    /// Adds a step's bytes to the total. If the limit is exceeded, fails without adding them, so that later
    /// cleanup steps still have room. The caller must then discard the step's values.
    pub(super) fn take(&mut self, bytes: usize) -> Result<(), StepError> {
        let mut budget = self.0;
        budget.take(bytes).map_err(StepError::CarryOver)?;
        self.0 = budget;
        Ok(())
    }
}
