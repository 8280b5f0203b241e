//! Finds out whether a job's definition depends on the jobs that it needs.

use crate::compile::extension;
use crate::complaints::Complaints;
use crate::expression::{Expression, Visit};
use crate::model::{Dynamic, Job, Located, Secrets, Work};
use crate::template::{Content, Template};

/// True if the job's definition uses `needs` or has a condition beyond a plain status function. It can only
/// be decided once the needed jobs have ended.
pub(super) fn depends_on_needs(job: &Job) -> bool {
    let mut asks = false;
    let mut look = |expression: &Expression| {
        expression.visit(&mut |seen| {
            asks |= matches!(seen, Visit::Context(name) if name.eq_ignore_ascii_case("needs"))
        });
    };
    let mut texts: Vec<&Located<Dynamic<String>>> = job.name.iter().collect();
    if let Some(strategy) = &job.strategy {
        strategy.whole.iter().chain(&strategy.matrix).for_each(|found| each(found, &mut look));
        computed(strategy.fail_fast.as_ref()).into_iter().for_each(&mut look);
        computed(strategy.max_parallel.as_ref()).into_iter().for_each(&mut look);
    }
    if let Some(group) = &job.concurrency {
        texts.push(&group.group);
        computed(group.cancel_in_progress.as_ref()).into_iter().for_each(&mut look);
    }
    match &job.work {
        Work::Steps(work) => {
            texts.extend(work.runs_on.iter().flat_map(|runs_on| &runs_on.labels));
            texts.extend(work.environment.iter().map(|environment| &environment.name));
            computed(work.timeout_minutes.as_ref()).into_iter().for_each(&mut look);
            computed(work.continue_on_error.as_ref()).into_iter().for_each(&mut look);
            if let Some(found) = &work.extension {
                let placement = extension(&found.0, &mut Complaints::default()).placement;
                placement.templates().for_each(|value| each(value, &mut look));
            }
        }
        Work::Call(call) => {
            call.with.iter().for_each(|with| each(with, &mut look));
            if let Secrets::Given(given) = &call.secrets {
                each(given, &mut look);
            }
        }
    }
    texts.into_iter().filter_map(|text| computed(Some(text))).for_each(&mut look);
    let plain = |text: &str| {
        matches!(text.trim().to_ascii_lowercase().as_str(), "success()" | "failure()" | "always()")
    };
    asks || job.condition.as_ref().is_some_and(|condition| !plain(condition.expression.text()))
}

/// Whether a job's condition must be evaluated again for a rerun.
pub(super) fn depends_on_attempt(job: &Job) -> bool {
    job.condition
        .as_ref()
        .is_some_and(|condition| condition.written.to_ascii_lowercase().contains("run_attempt"))
}

fn computed<T>(found: Option<&Located<Dynamic<T>>>) -> Option<&Expression> {
    match &found?.value {
        Dynamic::Is(_) => None,
        Dynamic::Computed(expression) => Some(expression),
    }
}

/// Calls `look` for every expression in a value.
pub(super) fn each(template: &Template, look: &mut impl FnMut(&Expression)) {
    match &template.content {
        Content::Expression(expression) => look(expression),
        Content::List(items) => items.iter().for_each(|item| each(item, look)),
        Content::Map(entries) => entries.iter().for_each(|(key, value)| {
            each(key, look);
            each(value, look);
        }),
        _ => {}
    }
}
