//! The level of a log line, by which pages colour it.

use diagnosis::Level;
use domain::AnnotationLevel;
use workflow::steps::commands::{self, Command};

/// Returns the level that the job reported with a workflow command, such as `::error::`.
pub(super) fn reported_level(line: &[u8]) -> Option<AnnotationLevel> {
    let line = Some(line.trim_ascii_start()).filter(|line| commands::may_be_command(line))?;
    match commands::parse(&String::from_utf8_lossy(line))? {
        Command::Annotate(annotation) => Some(annotation.level),
        _ => None,
    }
}

/// Returns the level that the job reported, or else the one that the line's first words suggest.
#[must_use]
pub fn line_level(line: &[u8]) -> Option<AnnotationLevel> {
    reported_level(line).or_else(|| match diagnosis::guess_level(line)? {
        Level::Error => Some(AnnotationLevel::Error),
        Level::Warning => Some(AnnotationLevel::Warning),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn level_is_reported_or_guessed() {
        assert_eq!(reported_level(b" ::error file=a::b"), Some(AnnotationLevel::Error));
        assert_eq!([reported_level(b"error: a"), line_level(b"::error")], [None, None]);
        assert_eq!(line_level(b"a.c:1:1: warning: unused"), Some(AnnotationLevel::Warning));
    }
}
