//! Combines a log's sections with the step results from the cluster state, and finds where an attempt failed.

use common::text::shorten;
use domain::{Outcome, StepResult};
use storage::logs::Section;

use super::Log;
use crate::fragments::outcome_status;
use crate::html::Status;
use crate::html::log::Step;

/// The lines of a step that has not begun.
const NO_LINES: std::ops::Range<u64> = 1..1;

impl Log<'_> {
    pub(super) fn section(&self, step: usize) -> Option<&Section> {
        // A step that waits for background steps has two sections, before and after their output. Prefer the
        // first section that has lines.
        let mut all =
            self.outline.sections.iter().filter(|section| section.step.map(usize::from) == Some(step));
        all.clone().find(|section| !section.lines.is_empty()).or_else(|| all.next_back())
    }

    /// Returns the section in which the attempt failed, and the line that most likely explains the failure.
    /// Returns `None` if the attempt did not fail or the section has no lines.
    pub(super) fn failure(&self) -> Option<(&Section, u64)> {
        let outcome = self.attempt.outcome.filter(|outcome| outcome_status(*outcome).is_failure())?;
        let failed = || (0..self.specs.len()).filter(|step| self.status(*step).is_failure());
        let may_fail = |step: &usize| self.specs[*step].continue_on_error.as_str();
        // Prefer a step that is never allowed to fail. If `continue-on-error` is an expression, its value is
        // unknown here.
        let step = failed()
            .find(|step| matches!(may_fail(step), "" | "false"))
            .or_else(|| failed().rfind(|step| may_fail(step) != "true"));
        let last = || self.outline.sections.iter().rfind(|section| !section.lines.is_empty());
        let section = step.and_then(|step| self.section(step)).or_else(last)?;
        // If the attempt timed out or was lost, the last line is more useful than the first error.
        let error = section.first_error().filter(|_| outcome == Outcome::Failed);
        Some((section, error.or(section.lines.clone().next_back())?))
    }

    pub(super) fn first_error(&self) -> Option<u64> {
        let anywhere = || self.outline.sections.iter().find_map(Section::first_error);
        self.failure().map(|(_, line)| line).or_else(anywhere)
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

    /// Returns a step's status. A step that began but has no reported outcome, as on a lost node, gets the
    /// attempt's outcome.
    fn status(&self, step: usize) -> Status {
        let result = self.attempt.steps.get(step);
        let has_begun =
            || result.is_some_and(|result| result.started_at.0 > 0) || self.section(step).is_some();
        match (result.and_then(|result| result.outcome), self.attempt.outcome) {
            (Some(outcome), _) => outcome_status(outcome),
            (None, outcome) if has_begun() => outcome.map_or(Status::Running, outcome_status),
            (None, Some(_)) => Status::Skipped,
            (None, None) => Status::Waiting,
        }
    }

    fn step(&self, index: usize) -> Step {
        let (result, status) = (self.attempt.steps.get(index), self.status(index));
        let names = [result.map(|result| &result.name), self.specs.get(index).map(|spec| &spec.name)];
        let name = names.into_iter().flatten().find(|name| !name.trim().is_empty());
        let duration = |result: &StepResult| {
            let end = if result.outcome.is_some() { result.finished_at } else { self.attempt.finished_at };
            self.visit.elapsed(result.started_at, end)
        };
        Step {
            id: format!("step-{}", index + 1),
            name: name.map_or_else(|| format!("Step {}", index + 1), |name| shorten(name, 200)),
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
