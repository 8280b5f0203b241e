//! The table of contents of a log: the lines of each step, their first errors, and where to find a line.

use std::io;
use std::ops::Range;

use domain::AnnotationLevel;
use serde::{Deserialize, Serialize};

use super::frame::{Content, FrameRef};
use super::lines::{Line, LineSplitter, LineStart};
use super::severity::Severity;

/// The distance between known starts of lines. The outline of 1 GiB then takes 40 KiB.
const LINE_INDEX_INTERVAL_BYTES: u64 = 256 * 1024;

/// Part of the sealed format.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outline {
    /// In order, without gaps.
    pub sections: Vec<Section>,
    /// Whether output was dropped because the log reached its limit.
    pub is_truncated: bool,
    starts: Vec<LineStart>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Section {
    /// None for output while no step runs, such as that of an action's post step.
    pub step: Option<u16>,
    /// The numbers of its lines.
    pub lines: Range<u64>,
    reported_error: Option<u64>,
    guessed_error: Option<u64>,
}

impl Section {
    /// The line of the first error that the job reported, or else of the first that looks like one.
    #[must_use]
    pub fn first_error(&self) -> Option<u64> {
        self.reported_error.or(self.guessed_error)
    }
}

impl Outline {
    /// The number of lines.
    #[must_use]
    pub fn lines(&self) -> u64 {
        self.sections.last().map_or(0, |last| last.lines.end - 1)
    }

    /// Where to start reading for a line.
    #[must_use]
    pub fn start_for(&self, line: u64) -> LineStart {
        self.starts.iter().rfind(|start| start.number <= line).copied().unwrap_or_default()
    }

    pub fn encode(&self) -> io::Result<Vec<u8>> {
        codec::encode(self).map_err(io::Error::other)
    }

    pub fn decode(bytes: &[u8]) -> io::Result<Self> {
        codec::decode(bytes, bytes.len()).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    /// The last section, which is new if the one before belongs to another step.
    fn section(&mut self, step: Option<u16>) -> &mut Section {
        if !matches!(self.sections.last(), Some(last) if last.step == step) {
            let next = self.lines() + 1;
            self.sections.push(Section {
                step,
                lines: next..next,
                reported_error: None,
                guessed_error: None,
            });
        }
        let last = self.sections.len() - 1;
        &mut self.sections[last]
    }

    fn add(&mut self, step: Option<u16>, line: Line<'_>) {
        if line.start.offset / LINE_INDEX_INTERVAL_BYTES > self.starts.len() as u64 {
            self.starts.push(line.start);
        }
        let section = self.section(step);
        section.lines.end += 1;
        let first = match Severity::from_line(line.bytes) {
            Some(Severity::Reported(AnnotationLevel::Error)) => &mut section.reported_error,
            Some(Severity::Guessed(AnnotationLevel::Error)) => &mut section.guessed_error,
            _ => return,
        };
        first.get_or_insert(line.start.number);
    }
}

/// Builds an outline from all frames of a log.
#[derive(Debug, Default)]
pub struct OutlineBuilder {
    outline: Outline,
    lines: LineSplitter,
    /// Taken from the node's notes. The step of an output frame is whatever the job has put into its spool.
    running: Option<u16>,
}

impl OutlineBuilder {
    pub fn push(&mut self, frame: &FrameRef<'_>) {
        self.lines.push(frame, |line| self.outline.add(self.running, line));
        match &frame.note {
            Some(Content::Dropped(_)) => self.outline.is_truncated = true,
            Some(note) => {
                self.outline.section(Some(frame.step));
                self.running = (*note == Content::StepStarted).then_some(frame.step);
            }
            None => {}
        }
    }

    /// The outline of the frames so far.
    #[must_use]
    pub fn outline(&self) -> Outline {
        let mut outline = self.outline.clone();
        if let Some(line) = self.lines.unfinished() {
            outline.add(self.running, line);
        }
        outline
    }
}
