//! What a traced set-up leaves in the control directory about its use of pip and apt.

/// The log that pip itself writes.
pub const PIP_FILE: &str = "pip-log";
/// A series of [`AptCall`]s.
pub const APT_FILE: &str = "apt-calls";
pub const APT_PROGRAMS: [&str; 2] = ["/usr/bin/apt-get", "/usr/bin/apt"];

const END_OF_FIELD: char = '\0';
const END_OF_WORD: char = '\x1f';

/// The start of a program that uses apt's sources, or the end of a step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AptCall {
    /// The program's path and its arguments. Empty at the end of a step.
    pub words: Vec<String>,
    /// The paths of the files that list apt's sources.
    pub sources: Vec<String>,
    /// The text of dpkg's status file.
    pub status: String,
}

impl AptCall {
    #[must_use]
    pub fn encode(&self) -> String {
        let words = join(&self.words);
        let sources = join(&self.sources);
        format!("{words}{END_OF_FIELD}{sources}{END_OF_FIELD}{}{END_OF_FIELD}", self.status)
    }

    /// Returns None if the last call is incomplete.
    #[must_use]
    pub fn decode_all(mut text: &str) -> Option<Vec<Self>> {
        let mut calls = Vec::new();
        while !text.is_empty() {
            let (words, rest) = text.split_once(END_OF_FIELD)?;
            let (sources, rest) = rest.split_once(END_OF_FIELD)?;
            let (status, rest) = rest.split_once(END_OF_FIELD)?;
            calls.push(Self { words: split(words), sources: split(sources), status: status.to_owned() });
            text = rest;
        }
        Some(calls)
    }
}

fn join(words: &[String]) -> String {
    words.iter().flat_map(|word| word.chars().chain([END_OF_WORD])).collect()
}

fn split(field: &str) -> Vec<String> {
    field.split_terminator(END_OF_WORD).map(str::to_owned).collect()
}
