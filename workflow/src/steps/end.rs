//! What a course reports while it runs and at its end.

use domain::{Annotation, Level, Outcome, limits};

/// Bytes reserved for the annotation with the URL of the job's environment.
const MAX_OF_ENVIRONMENT: usize = 4096;
/// Limit for each level.
const MAX_PER_STEP: usize = 10;

/// Something to report about a step, in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Note {
    Started {
        /// Index of the step.
        step: u16,
    },
    /// The step has started in the background. [`Note::Started`] follows just before its output.
    Detached { step: u16 },
    /// The script that starts now, with the values of its expressions.
    Script { step: u16, text: String },
    /// The step's display name was an expression and has been evaluated. It is whole, so that secrets can be found in it.
    Named { step: u16, name: String },
    /// A line for the step's log.
    Said {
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
pub struct End {
    pub outcome: Outcome,
    /// Empty after a success.
    pub reason: String,
    /// For later jobs.
    pub outputs: Vec<(String, String)>,
}

/// Annotations of all steps, within limits.
#[derive(Debug, Clone, Default)]
pub(super) struct Annotations {
    pub(super) kept: Vec<Annotation>,
    counts: Vec<(u16, Level, usize)>,
    bytes: usize,
}

impl Annotations {
    /// Adds an annotation without checking the limits.
    pub(super) fn put(&mut self, annotation: Annotation) {
        self.bytes += annotation.message.len() + annotation.title.len() + annotation.file.len();
        self.kept.push(annotation);
    }

    /// Adds a message of Troupe about a step, if there is room.
    pub(super) fn note(&mut self, step: u16, level: Level, message: String) {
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
        let told = annotation.message.len() + annotation.title.len() + annotation.file.len();
        // Keep room for the annotation with the URL of the environment.
        let room = self.kept.len() + 1 < limits::MAX_ANNOTATIONS
            && self.bytes + told + MAX_OF_ENVIRONMENT <= limits::MAX_ANNOTATION_BYTES;
        if self.counts[at].2 <= MAX_PER_STEP && room {
            self.put(Annotation { step, ..annotation });
        }
    }
}
