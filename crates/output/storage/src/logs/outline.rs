//! The table of contents of a log: the lines of each step, their first errors, and where to find a line.

use std::io;
use std::ops::Range;

use diagnosis::Ranking;
use domain::AnnotationLevel;
use serde::{Deserialize, Serialize};

use super::frame::{Content, FrameRef};
use super::lines::{Line, LineSplitter, LineStart};
use super::severity::reported_level;

/// The outline records one line start for this many output bytes. For a 1 GiB log, the outline takes 40 KiB.
const LINE_INDEX_INTERVAL_BYTES: u64 = 256 * 1024;

/// A log's table of contents. Stored in sealed logs, so its encoding must not change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outline {
    /// The log's sections in order. Together they cover every line.
    pub sections: Vec<Section>,
    /// Whether output was dropped because the log reached its limit.
    pub is_truncated: bool,
    starts: Vec<LineStart>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Section {
    /// The step that wrote these lines. None for output outside of a step, such as from an action's post
    /// step.
    pub step: Option<u16>,
    /// The line numbers that the section covers.
    pub lines: Range<u64>,
    reported_error: Option<u64>,
    /// The line that best explains a failure, of those that are no workflow commands.
    pub guessed_error: Option<u64>,
}

impl Section {
    #[must_use]
    pub fn has_reported_error(&self) -> bool {
        self.reported_error.is_some()
    }

    /// Returns the line number of the first error that the job reported, or else of the best guess.
    #[must_use]
    pub fn first_error(&self) -> Option<u64> {
        self.reported_error.or(self.guessed_error)
    }
}

impl Outline {
    /// Returns the number of lines in the log.
    #[must_use]
    pub fn lines(&self) -> u64 {
        self.sections.last().map_or(0, |last| last.lines.end - 1)
    }

    #[must_use]
    pub fn section_of(&self, step: usize) -> Option<&Section> {
        // A step that waits for background steps has two sections, before and after their output. Prefer the
        // first section that has lines.
        let mut all = self.sections.iter().filter(|section| section.step.map(usize::from) == Some(step));
        all.clone().find(|section| !section.lines.is_empty()).or_else(|| all.next_back())
    }

    /// Returns the nearest indexed line start at or before `line`, from which a reader can scan forward.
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

    /// Returns the last section, after starting a new one if the step has changed.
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

    /// `ranking` has seen the lines of the last section.
    fn add(&mut self, step: Option<u16>, line: Line<'_>, ranking: &mut Ranking) {
        if line.start.offset / LINE_INDEX_INTERVAL_BYTES > self.starts.len() as u64 {
            self.starts.push(line.start);
        }
        let section = self.section(step);
        if section.lines.is_empty() {
            *ranking = Ranking::default();
        }
        section.lines.end += 1;
        if reported_level(line.bytes) == Some(AnnotationLevel::Error) {
            section.reported_error.get_or_insert(line.start.number);
        }
        ranking.push(line.start.number, line.bytes);
        section.guessed_error = ranking.best();
    }
}

/// Builds an outline from all frames of a log.
#[derive(Debug, Default)]
pub struct OutlineBuilder {
    outline: Outline,
    lines: LineSplitter,
    ranking: Ranking,
    /// The running step, according to the node's step markers. An output frame's own step number is not
    /// trusted, because the job can write to its spool.
    running: Option<u16>,
}

impl OutlineBuilder {
    pub fn push(&mut self, frame: &FrameRef<'_>) {
        self.lines.push(frame, |line| self.outline.add(self.running, line, &mut self.ranking));
        match &frame.note {
            Some(Content::Dropped(_)) => self.outline.is_truncated = true,
            Some(note) => {
                self.outline.section(Some(frame.step));
                self.running = (*note == Content::StepStarted).then_some(frame.step);
            }
            None => {}
        }
    }

    /// Returns the outline of the frames pushed so far, including an unterminated last line.
    #[must_use]
    pub fn outline(&self) -> Outline {
        let mut outline = self.outline.clone();
        if let Some(line) = self.lines.unfinished() {
            outline.add(self.running, line, &mut self.ranking.clone());
        }
        outline
    }
}
