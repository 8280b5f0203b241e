//! Reads `concurrency`.

use super::fields::{Dynamic, Located, boolean, get, literal_text, required_text, text, whole};
use crate::diagnostic_list::Diagnostics;
use crate::template::Template;

pub(crate) const QUEUE_AND_CANCEL_CONFLICT: &str =
    "queue: max and cancel-in-progress: true cannot be used together";

/// A `concurrency` setting. Only one run or job of a group runs at a time.
#[derive(Debug, Clone, PartialEq)]
pub struct Concurrency {
    pub group: Located<Dynamic<String>>,
    /// Whether a new run or job cancels the group's running one. The default is false.
    pub cancel_in_progress: Option<Located<Dynamic<bool>>>,
    pub queue: Queue,
    /// The complete value, if expressions may compute its keys. The other fields then have only what the file
    /// writes out.
    pub whole: Option<Template>,
}

/// How many runs or jobs may wait in a concurrency group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Queue {
    /// At most one run or job waits, and a newer one replaces it.
    #[default]
    Single,
    Max,
}

pub(crate) fn concurrency(template: &Template, diags: &mut Diagnostics) -> Option<Concurrency> {
    if let Some(group) = text(template) {
        return Some(Concurrency {
            group,
            cancel_in_progress: None,
            queue: Queue::Single,
            whole: whole(template),
        });
    }
    let cancel_in_progress = get(template, "cancel-in-progress").and_then(boolean);
    let queue = match get(template, "queue").and_then(literal_text) {
        Some(queue) if queue.value == "max" => {
            if cancel_in_progress.as_ref().is_some_and(|found| found.value == Dynamic::Literal(true)) {
                diags.invalid(queue.at, QUEUE_AND_CANCEL_CONFLICT);
            }
            Queue::Max
        }
        _ => Queue::Single,
    };
    Some(Concurrency {
        group: required_text(template, "group")?,
        cancel_in_progress,
        queue,
        whole: whole(template),
    })
}
