//! Parses workflow commands in the output of a step. Rules: GitHub, "Workflow commands for GitHub Actions";
//! actions/runner `src/Runner.Common/ActionCommand.cs` and `src/Runner.Worker/ActionCommandManager.cs`.

use domain::{Annotation, AnnotationLevel};

/// Begins the name of each file in which Troupe gives a reused step its problem matchers back.
pub const OWN_MATCHER_FILE: &str = "troupe-matcher-";
/// Begins a line in which a built-in action masks a value. The log leaves such a line out.
pub const OWN_MASK: &str = "::add-mask by=troupe::";

/// Maximum length of an annotation's message. `MAX_NAME_CHARS` limits its title and file name.
pub(super) const MAX_MESSAGE_CHARS: usize = 4096;
const MAX_NAME_CHARS: usize = 255;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// `error`, `warning` or `notice`.
    Annotate(Annotation),
    /// `debug`: shown only if debug logging is on.
    Debug,
    /// `add-mask`: hide this value from now on.
    Mask(String),
    /// `stop-commands`: ignore commands until this token appears.
    Stop(String),
    /// `set-output`: deprecated by GitHub, but still supported.
    Output(String, String),
    /// `save-state`: deprecated by GitHub, but still supported.
    State(String, String),
    /// `set-env`: disabled unless the step allows it.
    Env(String, String),
    /// `add-path`: disabled unless the step allows it.
    Path(String),
    /// A `set-env` or `add-path` command without its values, as stored by release 0.2. It is never applied.
    Refused(&'static str),
    /// `add-matcher`, with the path of a file.
    AddMatcher(String),
    /// `remove-matcher`, with either the matcher's owner or the path of its file.
    RemoveMatcher { owner: String, file: String },
    /// An `add-matcher` or `remove-matcher` command after its file was read. Holds the JSON of the matchers
    /// to add and the owners of the matchers to remove.
    Matchers { add: String, remove: Vec<String> },
    /// `group`, `endgroup` and `echo`: only change how the log is displayed.
    DisplayOnly,
}

/// The delimiters and escaping rules of one workflow command syntax.
struct CommandSyntax {
    open: &'static str,
    close: &'static str,
    /// The character between two properties.
    separator: char,
    /// The characters that are percent-encoded in property values.
    in_properties: &'static str,
    in_data: &'static str,
}

/// The current syntax, `::name key=value,key=value::data`, and the older `##[name key=value;key=value]data`.
static SYNTAXES: [CommandSyntax; 2] = [
    CommandSyntax { open: "::", close: "::", separator: ',', in_properties: "\r\n%:,", in_data: "\r\n%" },
    CommandSyntax { open: "##[", close: "]", separator: ';', in_properties: "\r\n%;]", in_data: "\r\n%;]" },
];

/// Splits a command line into its syntax, its name with the properties, and its data.
fn split(line: &str) -> Option<(&'static CommandSyntax, &str, &str)> {
    SYNTAXES.iter().find_map(|form| {
        let (head, data) = line.trim_start().strip_prefix(form.open)?.split_once(form.close)?;
        Some((form, head, data))
    })
}

/// Whether a line begins like a command. Much faster than [`parse`].
#[must_use]
pub fn may_be_command(line: &[u8]) -> bool {
    SYNTAXES.iter().any(|form| line.trim_ascii_start().starts_with(form.open.as_bytes()))
}

/// Returns the length of the still-escaped value in an `add-mask` line, or None for any other line.
#[must_use]
pub fn masked_bytes(line: &[u8]) -> Option<usize> {
    let line = line.trim_ascii_start();
    ["::add-mask::", "##[add-mask]"].into_iter().find_map(|command| {
        let (head, value) = line.split_at_checked(command.len())?;
        head.eq_ignore_ascii_case(command.as_bytes()).then_some(value.len())
    })
}

/// Parses a line. None if it is not a command. White space before the command is allowed.
#[must_use]
pub fn parse(line: &str) -> Option<Command> {
    let (form, head, data) = split(line)?;
    let (name, properties) = head.split_once(' ').unwrap_or((head, ""));
    let data = unescape(data, form.in_data);
    let property = |wanted: &str| {
        let named = |pair: &str| {
            let (name, value) = pair.split_once('=')?;
            name.trim().eq_ignore_ascii_case(wanted).then(|| unescape(value, form.in_properties))
        };
        properties.split(form.separator).find_map(named).unwrap_or_default()
    };
    let annotate = |level| {
        let number = |name| property(name).trim().parse().unwrap_or(0);
        Some(Command::Annotate(Annotation {
            level,
            message: truncate(&data, MAX_MESSAGE_CHARS),
            title: truncate(&property("title"), MAX_NAME_CHARS),
            file: truncate(&property("file"), MAX_NAME_CHARS),
            line: number("line"),
            column: number("col"),
            step: 0,
        }))
    };
    match name.to_ascii_lowercase().as_str() {
        "error" => annotate(AnnotationLevel::Error),
        "warning" => annotate(AnnotationLevel::Warning),
        "notice" => annotate(AnnotationLevel::Notice),
        "debug" => Some(Command::Debug),
        "add-mask" => Some(Command::Mask(data)),
        "stop-commands" => Some(Command::Stop(data)),
        "set-output" => Some(Command::Output(property("name"), data)),
        "save-state" => Some(Command::State(property("name"), data)),
        "set-env" => Some(Command::Env(property("name"), data)),
        "add-path" => Some(Command::Path(data)),
        "add-matcher" => Some(Command::AddMatcher(data)),
        "remove-matcher" => Some(Command::RemoveMatcher { owner: property("owner"), file: data }),
        "group" | "endgroup" | "echo" => Some(Command::DisplayOnly),
        _ => None,
    }
}

/// Returns true if the line is the token that resumes command processing after `stop-commands`.
#[must_use]
pub fn is_resume_token(line: &str, token: &str) -> bool {
    SYNTAXES.iter().any(|form| {
        line.trim().strip_prefix(form.open).and_then(|rest| rest.strip_suffix(form.close)) == Some(token)
    })
}

/// Decodes the percent-encoded forms of the `escaped` characters. Uses one pass, so nothing is decoded twice.
fn unescape(text: &str, escaped: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find('%') {
        out.push_str(&rest[..at]);
        rest = &rest[at..];
        let digits = rest.get(1..3).filter(|digits| !digits.starts_with('+'));
        let plain = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok()).map(char::from);
        let (len, plain) =
            plain.filter(|plain| escaped.contains(*plain)).map_or((1, '%'), |plain| (3, plain));
        out.push(plain);
        rest = &rest[len..];
    }
    out + rest
}

pub(super) fn truncate(text: &str, max: usize) -> String {
    text.chars().take(max).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_read_as_github_does() {
        let found = parse("  ::error file=a%2Cb.rs,line=3,col=7,title=T%3A::one%0Atwo %25 %250A");
        let wanted = Annotation {
            level: AnnotationLevel::Error,
            message: "one\ntwo % %0A".to_owned(),
            title: "T:".to_owned(),
            file: "a,b.rs".to_owned(),
            line: 3,
            column: 7,
            step: 0,
        };
        assert_eq!(found, Some(Command::Annotate(wanted)));
        for (line, wanted) in [
            ("::add-mask::s3cret::", Some(Command::Mask("s3cret::".to_owned()))),
            ("::set-output name=a::b=c", Some(Command::Output("a".to_owned(), "b=c".to_owned()))),
            ("::SAVE-STATE name=a::b", Some(Command::State("a".to_owned(), "b".to_owned()))),
            ("::set-env name=a::b", Some(Command::Env("a".to_owned(), "b".to_owned()))),
            (
                " ##[set-output x=1;name=a%3B%2C;]b%5D]",
                Some(Command::Output("a;%2C".to_owned(), "b]]".to_owned())),
            ),
            ("##[add-mask]::", Some(Command::Mask("::".to_owned()))),
            ("##[command]git status", None),
            ("::debug::x", Some(Command::Debug)),
            ("::group::x", Some(Command::DisplayOnly)),
            ("::stop-commands::tok", Some(Command::Stop("tok".to_owned()))),
            ("std::vec::Vec", None),
            ("::std::vec::Vec", None),
            ("::error", None),
            ("::", None),
            ("", None),
        ] {
            assert_eq!(parse(line), wanted, "{line}");
        }
        assert!(
            is_resume_token(" ::tok:: ", "tok")
                && !is_resume_token("::other::", "tok")
                && !is_resume_token("tok", "tok")
        );
    }

    #[test]
    fn long_annotation_is_cut() {
        let found = parse(&format!("::notice title={}::{}", "t".repeat(9999), "m".repeat(9999)));
        assert!(
            matches!(found, Some(Command::Annotate(a)) if a.message.len() == MAX_MESSAGE_CHARS && a.title.len() == MAX_NAME_CHARS)
        );
    }
}
