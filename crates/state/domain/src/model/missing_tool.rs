//! Reads the lines in which a runner image's build says what it has left out. Records, the API and the image itself
//! hold them as text.

/// A line of [`BuiltImage::missing`](crate::BuiltImage::missing): `NAME: CAUSE`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MissingTool<'a> {
    pub name: &'a str,
    pub cause: &'a str,
    pub kind: MissingKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MissingKind {
    /// The settings do without the tool.
    Unwanted,
    /// The tool does not exist for this base or architecture.
    Unavailable,
    /// Another build may get the tool.
    Failed,
    /// What is missing is the label's own base: the image is built on the fallback base.
    Base,
}

const ALLOWED: &str = "allowed by image.may_lack";
const FALLBACK: &str = "it is built on";
/// How causes begin. config/runner-image prints the first three.
const CAUSES: [(&str, MissingKind); 5] = [
    ("no URL is set", MissingKind::Unwanted),
    ("the base has no", MissingKind::Unavailable),
    ("no build exists", MissingKind::Unavailable),
    (ALLOWED, MissingKind::Unwanted),
    (FALLBACK, MissingKind::Base),
];

impl<'a> MissingTool<'a> {
    #[must_use]
    pub fn parse(line: &'a str) -> Self {
        let (name, cause) = line.split_once(": ").unwrap_or((line, ""));
        let known = CAUSES.iter().find(|(start, _)| cause.starts_with(start));
        Self { name, cause, kind: known.map_or(MissingKind::Failed, |(_, kind)| *kind) }
    }

    pub fn parse_all(lines: &'a [String]) -> impl Iterator<Item = Self> {
        lines.iter().map(|line| Self::parse(line))
    }

    /// Returns whether a later build with the same settings should have this.
    #[must_use]
    pub fn needs_repair(&self) -> bool {
        matches!(self.kind, MissingKind::Failed | MissingKind::Base)
    }

    /// Returns the line for this tool if the settings let images lack it.
    #[must_use]
    pub fn allowed_line(&self) -> String {
        format!("{}: {ALLOWED}: {}", self.name, self.cause)
    }

    /// Returns the line of an image on `fallback`. `why` is the failure of the build on `base`.
    #[must_use]
    pub fn fallback_line(base: &str, fallback: &str, why: &str) -> String {
        format!("its base {base}: {FALLBACK} {fallback} instead, after this failure: {why}")
    }
}
