//! Chooses which log lines a job's page shows.

use std::ops::Range;

use api::Problem;
use api::request::Request;

use crate::visit::query_param;

const WINDOW_LINES: u64 = 400;
/// Number of lines shown when jumping to one line. It is less than `WINDOW_LINES`, because the browser's
/// layout takes most of the load time.
const LINES_AROUND: u64 = 120;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Position {
    Around(u64),
    From(u64),
    To(u64),
    /// The end of the log, but only the lines after the given line.
    After(u64),
}

impl Position {
    pub(super) fn from_request(request: &Request) -> Result<Option<Self>, Problem> {
        let positions = [
            query_param(request, "line")?.map(Self::Around),
            query_param(request, "from")?.map(Self::From),
            query_param(request, "to")?.map(Self::To),
            query_param(request, "after")?.map(Self::After),
        ];
        Ok(positions.into_iter().flatten().next())
    }

    /// Returns the line that must be visible, given the log's total number of `lines`.
    pub(super) fn anchor(self, lines: u64) -> u64 {
        match self {
            Self::Around(line) | Self::From(line) | Self::To(line) => line.min(lines).max(1),
            Self::After(_) => lines,
        }
    }

    pub(super) fn window(self, lines: u64) -> Range<u64> {
        let anchor = self.anchor(lines);
        let (lowest, last) = match self {
            Self::Around(_) => {
                let last = (anchor + LINES_AROUND / 2).max(LINES_AROUND).min(lines);
                (last.saturating_sub(LINES_AROUND) + 1, last)
            }
            Self::From(_) => (anchor, anchor + WINDOW_LINES - 1),
            Self::To(_) => (1, anchor),
            Self::After(line) => (line.min(lines) + 1, lines),
        };
        let end = last.min(lines) + 1;
        end.saturating_sub(WINDOW_LINES).max(lowest)..end
    }
}
