//! Limits what the steps of a job leave for later steps: outputs, variables, paths, states and post-job parts.
//! Each step is limited by itself, but a job can have thousands.

use super::over::Understood;
use super::programs::UsedProgram;
use crate::budget::{Budget, ENTRY, size_of_texts, size_of_variables};
use crate::expression::Value;

/// What all steps of a job have left so far. What is replaced later still counts.
#[derive(Debug, Clone)]
pub(super) struct Kept(Budget);

impl Default for Kept {
    fn default() -> Self {
        Self(Budget::mebibytes(32))
    }
}

impl Kept {
    /// Counts what a step leaves. After an error, the caller must drop it. It then does not count, so that later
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

impl Understood {
    /// About the bytes that it takes.
    pub(super) fn size(&self) -> usize {
        let variables = [&self.outputs, &self.env, &self.states];
        variables.into_iter().map(|one| size_of_variables(one)).sum::<usize>() + size_of_texts(&self.paths)
    }
}

impl UsedProgram {
    /// About the bytes that are kept only for its post-job part.
    pub(super) fn size_of_post(&self) -> usize {
        if self.program.post.program.is_empty() {
            return 0;
        }
        let own = ["env", "inputs"].into_iter().filter_map(|name| self.contexts.get(name)).map(Value::size);
        // The results of earlier steps are shared, but the map of them is not.
        let steps = match self.contexts.get("steps") {
            Some(Value::Object(steps)) => steps.iter().map(|(id, _)| ENTRY + 2 * id.len()).sum(),
            _ => 0,
        };
        own.sum::<usize>() + steps + size_of_variables(&self.env_around)
    }
}
