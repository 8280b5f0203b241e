//! Combines a log's sections with the step results from the cluster state.

use common::text::shorten;
use domain::StepResult;
use storage::logs::Section;

use super::Log;
use crate::fragments::outcome_status;
use crate::html::Status;
use crate::html::log::Step;

/// The lines of a step that has not begun.
const NO_LINES: std::ops::Range<u64> = 1..1;
const MAX_SCRIPT_CHARS: usize = 4000;

impl Log<'_> {
    pub(super) fn first_error(&self) -> Option<u64> {
        self.outline.sections.iter().find_map(Section::first_error)
    }

    /// Returns the steps to show: the log's sections in order, followed by the steps that have not begun.
    pub(super) fn steps(&self) -> Vec<Step> {
        let sections = &self.outline.sections;
        let is_repeated = |section: &Section| {
            let shown = section.step.and_then(|step| self.section(step.into()));
            section.lines.is_empty() && shown.is_some_and(|shown| !std::ptr::eq(shown, section))
        };
        let begun =
            sections.iter().enumerate().filter(|(_, section)| !is_repeated(section)).map(|(at, section)| {
                match section.step {
                    Some(step) => Step { lines: section.lines.clone(), ..self.step(step.into()) },
                    None => Step {
                        id: format!("from-{}", section.lines.start),
                        name: match at {
                            0 => "Set up job",
                            _ if at + 1 == sections.len() => "Complete job",
                            _ => "Between steps",
                        }
                        .to_owned(),
                        script: String::new(),
                        status: None,
                        ending: String::new(),
                        duration: String::new(),
                        lines: section.lines.clone(),
                        is_open: false,
                    },
                }
            });
        let others = (0..self.specs.len()).filter(|step| self.section(*step).is_none());
        begun.chain(others.map(|step| self.step(step))).collect()
    }

    fn step(&self, index: usize) -> Step {
        let unfinished = if self.has_begun(index) { Status::Running } else { Status::Waiting };
        let result = self.attempt.steps.get(index);
        let status = self.step_outcome(index).map_or(unfinished, outcome_status);
        let name = self.step_name(index);
        let duration = |result: &StepResult| {
            let end = if result.outcome.is_some() { result.finished_at } else { self.attempt.finished_at };
            self.visit.elapsed(result.started_at, end)
        };
        Step {
            id: format!("step-{}", index + 1),
            name: name.map_or_else(|| format!("Step {}", index + 1), |name| shorten(name, 200)),
            script: shorten(self.script(index).unwrap_or_default(), MAX_SCRIPT_CHARS),
            status: Some(status),
            ending: match (status, result) {
                (Status::Failed, Some(StepResult { exit_code: Some(code), .. })) => {
                    format!("exit code {code}")
                }
                (Status::Failed, Some(StepResult { signal: Some(signal), .. })) => format!("signal {signal}"),
                (Status::Waiting | Status::Running | Status::Succeeded, _) => String::new(),
                _ => status.label().to_lowercase(),
            },
            duration: result.map(duration).unwrap_or_default(),
            lines: NO_LINES,
            is_open: status == Status::Running || status.is_failure(),
        }
    }
}
