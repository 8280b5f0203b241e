//! Looks up the names of an attempt's steps, and resolves the `step` parameter of a log request.

use std::time::Duration;

use domain::{AttemptId, StepResult, TokenId};

use crate::problem::Problem;
use crate::query::{ApiStore, RunQueries};

/// How long a `step` event waits for the evaluated step name to appear in the cluster state.
const NAME_TIMEOUT: Duration = Duration::from_millis(250);
/// Maximum number of steps that an error message lists.
const MAX_LISTED: usize = 30;

pub(crate) struct Steps {
    store: ApiStore,
    viewer: TokenId,
    attempt: AttemptId,
    /// The names at the start of the request. Those of steps that had not begun may have expressions.
    first_names: Vec<String>,
}

impl Steps {
    /// Takes the names that `known` has, because the attempt may be in no other snapshot.
    pub(crate) fn new(store: &ApiStore, known: &RunQueries, viewer: TokenId, attempt: AttemptId) -> Self {
        let mut first_names = Vec::from_iter(known.step_specs(attempt.job).into_iter().map(|step| step.name));
        let results = known.attempt(attempt).into_iter().flat_map(|attempt| attempt.steps.iter());
        for (name, result) in
            first_names.iter_mut().zip(results).filter(|(_, result)| !result.name.is_empty())
        {
            name.clone_from(&result.name);
        }
        Self { store: store.clone(), viewer, attempt, first_names }
    }

    fn queries(&self) -> RunQueries {
        self.store.queries(self.viewer).open_work()
    }

    /// Returns the name of a step that has started or ended. If the name contains an expression, waits
    /// briefly for the evaluated name.
    pub(crate) async fn name(&self, step: u16) -> String {
        let index = usize::from(step);
        if self.known_name(index).contains("${{") {
            let mut applied = self.store.applied();
            let reported = async { while self.awaits_report(index) && applied.changed().await.is_ok() {} };
            let _as_written = tokio::time::timeout(NAME_TIMEOUT, reported).await;
        }
        self.known_name(index)
    }

    /// Returns the index of the step that `selector` identifies by number or name.
    pub(crate) fn find(&self, selector: &str) -> Result<u16, Problem> {
        let names: Vec<_> = (0..self.first_names.len()).map(|index| self.known_name(index)).collect();
        find_step(&names, selector).map(|index| index as u16).map_err(|why| Problem::invalid("step", why))
    }

    fn awaits_report(&self, index: usize) -> bool {
        let is_reported = |step: &StepResult| step.started_at.0 > 0 || step.outcome.is_some();
        let queries = self.queries();
        queries
            .attempt(self.attempt)
            .is_some_and(|one| one.outcome.is_none() && !one.steps.get(index).is_some_and(is_reported))
    }

    fn known_name(&self, index: usize) -> String {
        let queries = self.queries();
        let computed =
            queries.attempt(self.attempt).and_then(|attempt| Some(&attempt.steps.get(index)?.name));
        computed.filter(|name| !name.is_empty()).or(self.first_names.get(index)).cloned().unwrap_or_default()
    }
}

/// Why a selector does not name one step. `steps` has the number and the name of each candidate.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SelectorError {
    #[error("{selector:?} matches several steps; give a number: {}", list_steps(steps))]
    Ambiguous { selector: String, steps: Vec<(usize, String)> },
    #[error("{selector:?} matches no step; the job has {}", list_steps(steps))]
    NoMatch { selector: String, steps: Vec<(usize, String)> },
}

fn list_steps(steps: &[(usize, String)]) -> String {
    let shown = steps.iter().take(MAX_LISTED).map(|(number, name)| format!("{number} {name:?}"));
    shown.chain((steps.len() > MAX_LISTED).then(|| "...".to_owned())).collect::<Vec<_>>().join(", ")
}

/// Finds a step by trying its number, its exact name, its name in any case, and then a substring of its name.
/// Fails if no step matches or the match is ambiguous.
pub fn find_step(names: &[String], selector: &str) -> Result<usize, SelectorError> {
    let selector = selector.trim();
    let number = selector.parse::<usize>().ok();
    let lower = selector.to_lowercase();
    let rules: [&dyn Fn(&usize) -> bool; 4] = [
        &|index| number == Some(index + 1),
        &|index| names[*index] == selector,
        &|index| names[*index].to_lowercase() == lower,
        &|index| number.is_none() && !lower.is_empty() && names[*index].to_lowercase().contains(&lower),
    ];
    let listed = |steps: &[usize]| steps.iter().map(|index| (index + 1, names[*index].clone())).collect();
    let all = Vec::from_iter(0..names.len());
    let shown = String::from_iter(selector.chars().take(100));
    for rule in rules {
        match &all.iter().copied().filter(rule).collect::<Vec<_>>()[..] {
            [] => {}
            [only] => return Ok(*only),
            several => {
                return Err(SelectorError::Ambiguous { selector: shown, steps: listed(several) });
            }
        }
    }
    Err(SelectorError::NoMatch { selector: shown, steps: listed(&all) })
}
