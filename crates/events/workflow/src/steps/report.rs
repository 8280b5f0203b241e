//! The notices, annotations and result that the sequencer reports.

use domain::{Annotation, AnnotationLevel, Outcome, limits};

/// Bytes reserved for the annotation with the URL of the job's environment.
const ENVIRONMENT_URL_RESERVE_BYTES: usize = 4096;
/// Maximum number of annotations per step and severity level.
const MAX_PER_STEP: usize = 10;

/// An event for the caller to log or report. Notices must be handled in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StepNotice {
    Started {
        step: u16,
    },
    /// The step has started in the background. [`StepNotice::Started`] follows just before its output.
    Detached {
        step: u16,
    },
    /// The script that is about to run, with its expressions evaluated.
    Script {
        step: u16,
        text: String,
    },
    /// The step's evaluated display name. It is not truncated, so that secrets in it can be masked.
    Named {
        step: u16,
        name: String,
    },
    /// A line for the step's log.
    Message {
        step: u16,
        /// The message, without a line ending.
        words: String,
    },
    /// The step's summary, in Markdown.
    Summary {
        step: u16,
        text: Vec<u8>,
    },
    Finished {
        step: u16,
        /// The exit code, if the process exited normally.
        exit_code: Option<i32>,
        /// The signal number, if a signal killed the process.
        signal: Option<i32>,
        outcome: Outcome,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobResult {
    pub outcome: Outcome,
    /// Why the job did not succeed. Empty if it succeeded.
    pub reason: String,
    /// The outputs that are passed to later jobs.
    pub outputs: Vec<(String, String)>,
}

/// Collects the annotations of all steps, and limits their number and size.
#[derive(Debug, Clone, Default)]
pub(super) struct Annotations {
    pub(super) entries: Vec<Annotation>,
    counts: Vec<(u16, AnnotationLevel, usize)>,
    bytes: usize,
}

impl Annotations {
    /// Adds an annotation without checking the limits.
    pub(super) fn add_unchecked(&mut self, annotation: Annotation) {
        self.bytes += annotation.message.len() + annotation.title.len() + annotation.file.len();
        self.entries.push(annotation);
    }

    /// Adds one of Troupe's own messages as an annotation. Drops it if a limit is reached.
    pub(super) fn add_message(&mut self, step: u16, level: AnnotationLevel, message: String) {
        let title = String::new();
        let file = String::new();
        let line = 0;
        let column = 0;
        self.add(step, Annotation { level, message, title, file, line, column, step });
    }

    /// Adds a step's annotation. Drops it if a limit is reached.
    pub(super) fn add(&mut self, step: u16, annotation: Annotation) {
        let level = annotation.level;
        let at = self.counts.iter().position(|(of, known, _)| (*of, *known) == (step, level));
        let at = at.unwrap_or_else(|| {
            self.counts.push((step, level, 0));
            self.counts.len() - 1
        });
        self.counts[at].2 += 1;
        let size = annotation.message.len() + annotation.title.len() + annotation.file.len();
        // Keep room for the annotation with the URL of the environment.
        let room = self.entries.len() + 1 < limits::MAX_ANNOTATIONS
            && self.bytes + size + ENVIRONMENT_URL_RESERVE_BYTES <= limits::MAX_ANNOTATION_BYTES;
        if self.counts[at].2 <= MAX_PER_STEP && room {
            self.add_unchecked(Annotation { step, ..annotation });
        }
    }
}
