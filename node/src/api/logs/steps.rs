//! Names the steps of an attempt, and finds the step that a request means.

use std::time::Duration;

use domain::{AttemptId, JobSpec, StepResult, limits};
use raft_store::Store;

use crate::api::problem::Problem;

/// A step's event waits this long for its computed name, which travels through the cluster state.
const NAME_PATIENCE: Duration = Duration::from_millis(250);
/// Steps listed in an error.
const MAX_LISTED: usize = 30;

pub(super) struct Steps {
    store: Store,
    attempt: AttemptId,
    /// As in the workflow file.
    written: Vec<String>,
}

impl Steps {
    pub(super) fn of(store: &Store, attempt: AttemptId) -> Self {
        let state = store.state();
        let spec = state
            .specs
            .get(&attempt.job)
            .and_then(|spec| codec::decode::<JobSpec>(&spec.0, limits::MAX_SPEC_BYTES).ok());
        let written = spec.into_iter().flat_map(|spec| spec.steps).map(|step| step.name).collect();
        Self { store: store.clone(), attempt, written }
    }

    /// The name of a step that has started or ended.
    pub(super) async fn name(&self, step: u16) -> String {
        let index = usize::from(step);
        if self.known_name(index).contains("${{") {
            let mut applied = self.store.applied();
            let reported = async { while self.awaits_report(index) && applied.changed().await.is_ok() {} };
            let _as_written = tokio::time::timeout(NAME_PATIENCE, reported).await;
        }
        self.known_name(index)
    }

    /// The index of the step with this number or name.
    pub(super) fn find(&self, wanted: &str) -> Result<u16, Problem> {
        let names: Vec<_> = (0..self.written.len()).map(|index| self.known_name(index)).collect();
        find(&names, wanted).map(|index| index as u16).map_err(|why| Problem::invalid("step", why))
    }

    fn awaits_report(&self, index: usize) -> bool {
        let is_reported = |step: &StepResult| step.started_at.0 > 0 || step.outcome.is_some();
        let state = self.store.state();
        state
            .attempts
            .get(&self.attempt)
            .is_some_and(|one| one.outcome.is_none() && !one.steps.get(index).is_some_and(is_reported))
    }

    fn known_name(&self, index: usize) -> String {
        let state = self.store.state();
        let computed =
            state.attempts.get(&self.attempt).and_then(|attempt| Some(&attempt.steps.get(index)?.name));
        computed.filter(|name| !name.is_empty()).or(self.written.get(index)).cloned().unwrap_or_default()
    }
}

/// Takes the first rule that matches any step.
fn find(names: &[String], wanted: &str) -> Result<usize, String> {
    let wanted = wanted.trim();
    let (number, lower) = (wanted.parse::<usize>().ok(), wanted.to_lowercase());
    let rules: [&dyn Fn(&usize) -> bool; 4] = [
        &|index| number == Some(index + 1),
        &|index| names[*index] == wanted,
        &|index| names[*index].to_lowercase() == lower,
        &|index| number.is_none() && !lower.is_empty() && names[*index].to_lowercase().contains(&lower),
    ];
    let listed = |steps: &[usize]| {
        let shown = steps.iter().take(MAX_LISTED).map(|index| format!("{} {:?}", index + 1, names[*index]));
        shown.chain((steps.len() > MAX_LISTED).then(|| "...".to_owned())).collect::<Vec<_>>().join(", ")
    };
    let (all, shown) = (Vec::from_iter(0..names.len()), String::from_iter(wanted.chars().take(100)));
    for rule in rules {
        match &all.iter().copied().filter(rule).collect::<Vec<_>>()[..] {
            [] => {}
            [only] => return Ok(*only),
            several => {
                return Err(format!("{shown:?} matches several steps; give a number: {}", listed(several)));
            }
        }
    }
    Err(format!("{shown:?} matches no step; the job has {}", listed(&all)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn step_is_found_by_number_name_or_unique_part() {
        let names = ["Build", "Build docs 9", "Übung", "2024"].map(str::to_owned);
        for (wanted, index) in [("2", 1), (" build ", 0), ("DOCS", 1), ("übung", 2), ("2024", 3)] {
            assert_eq!(find(&names, wanted), Ok(index), "{wanted}");
        }
        for wanted in ["0", "9", "-1", "", "test"] {
            assert!(
                find(&names, wanted).unwrap_err().contains(r#"no step; the job has 1 "Build", 2"#),
                "{wanted}"
            );
        }
        assert!(find(&names, "bui").unwrap_err().ends_with(r#"give a number: 1 "Build", 2 "Build docs 9""#));
    }
}
