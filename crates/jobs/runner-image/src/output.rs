//! Reads the progress, the missing tools and the cause of a failure from the output of a build. Pure.

use std::collections::VecDeque;

use common::text::shorten;
use state_machine::ReportImage;

/// How many of the last lines explain a failure that the definition has not explained.
const LAST_LINES: usize = 3;
const MAX_LINE_CHARS: usize = 500;

#[derive(Debug, Default)]
pub(crate) struct BuildOutput {
    unfinished: String,
    pub(crate) step: Option<String>,
    pub(crate) missing: Vec<String>,
    error: Option<String>,
    last: VecDeque<String>,
}

impl BuildOutput {
    /// Takes the next piece of output, which may begin and end within a line.
    pub(crate) fn push(&mut self, text: &str) {
        for piece in text.split_inclusive(['\n', '\r']) {
            self.unfinished += piece;
            if piece.ends_with(['\n', '\r']) {
                let line = std::mem::take(&mut self.unfinished);
                // The engine colours what a step writes to its standard error.
                self.read_line(String::from_utf8_lossy(&common::ansi::strip(line.as_bytes())).trim());
            }
        }
    }

    fn read_line(&mut self, line: &str) {
        let line = shorten(line, MAX_LINE_CHARS);
        if let Some(step) = line.strip_prefix("troupe: step: ") {
            self.step = Some(step.to_owned());
            self.error = None;
            self.last.clear();
        } else if let Some(missing) = line.strip_prefix("troupe: missing: ") {
            self.missing.extend((self.missing.len() < ReportImage::MAX_MISSING).then(|| missing.to_owned()));
        } else if let Some(error) = line.strip_prefix("troupe: error: ") {
            self.error = Some(error.to_owned());
        } else if !line.is_empty() && !line.contains("intermediate container") {
            if self.last.len() == LAST_LINES {
                self.last.pop_front();
            }
            self.last.push_back(line);
        }
    }

    /// Explains why the build has failed. `engine_says` names only the command and its exit code.
    pub(crate) fn cause(&self, engine_says: &str) -> String {
        match &self.error {
            Some(error) => error.clone(),
            None if self.last.is_empty() => engine_says.to_owned(),
            None => format!("{}; {engine_says}", Vec::from(self.last.clone()).join(" / ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_the_definition_are_found_in_pieces_and_in_colour() {
        let mut output = BuildOutput::default();
        for piece in
            ["troupe: st", "ep: Go\ntroupe: missing: yq: 404\n", "\x1b[91mtroupe: error: disk full\n\x1b[0m"]
        {
            output.push(piece);
        }
        assert_eq!(output.step.as_deref(), Some("Go"));
        assert_eq!(output.missing, ["yq: 404"]);
        assert_eq!(output.cause("exit code 1"), "disk full");
    }

    #[test]
    fn unexplained_failure_shows_the_last_lines_of_its_step() {
        let mut output = BuildOutput::default();
        output.push("troupe: error: old\nbefore\ntroupe: step: a\nsh: apt-get: not found\n");
        assert_eq!(output.cause("exit code 127"), "sh: apt-get: not found; exit code 127");
    }
}
