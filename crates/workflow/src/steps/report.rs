//! The notices, annotations and result that the sequencer reports.

use domain::{Annotation, AnnotationLevel, Outcome, limits};

/// Bytes reserved for the annotation with the URL of the job's environment.
const ENVIRONMENT_URL_RESERVE_BYTES: usize = 4096;
/// Limit for each level.
const MAX_PER_STEP: usize = 10;

/// Something to report about a step, in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StepNotice {
    Started {
        /// Index of the step.
        step: u16,
    },
    /// The step has started in the background. [`StepNotice::Started`] follows just before its output.
    Detached { step: u16 },
    /// The script that starts now, with the values of its expressions.
    Script { step: u16, text: String },
    /// The step's evaluated display name. It is not truncated, so that secrets in it can be masked.
    Named { step: u16, name: String },
    /// A line for the step's log.
    Message {
        step: u16,
        /// Without the line end.
        words: String,
    },
    /// The step's summary, in Markdown.
    Summary { step: u16, text: Vec<u8> },
    Finished {
        step: u16,
        /// If the process exited by itself.
        exit_code: Option<i32>,
        /// If a signal ended the process.
        signal: Option<i32>,
        outcome: Outcome,
    },
}

/// The result of a job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobResult {
    pub outcome: Outcome,
    /// Empty after a success.
    pub reason: String,
    /// For later jobs.
    pub outputs: Vec<(String, String)>,
}

/// Annotations of all steps, within limits.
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

    /// Adds a message of Troupe about a step, if there is room.
    pub(super) fn add_message(&mut self, step: u16, level: AnnotationLevel, message: String) {
        let (title, file, line, column) = (String::new(), String::new(), 0, 0);
        self.add(step, Annotation { level, message, title, file, line, column, step });
    }

    /// Adds an annotation of a step, if there is room.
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
