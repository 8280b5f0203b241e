//! Finds the commands in a shell script. It never fails, and may miss a command that is built at run time.
//!
//! `setup/syntax.rs` reads scripts too, but must err the other way. It stops at the first construct that could hide a
//! command, because a snapshot must not skip one. This scanner reads on, through `while`, functions, backticks and
//! unclosed quotes, because a command after them is still a prerequisite.

use std::iter::Peekable;
use std::str::Chars;

/// Words that only lead up to a command.
const PREFIXES: [&str; 19] = [
    "!", "{", "do", "elif", "else", "env", "exec", "if", "nice", "nohup", "npx", "retry", "sudo", "then",
    "time", "timeout", "until", "while", "xargs",
];

/// Returns the words of each command, beginning with its program's name.
pub(super) fn commands(script: &str) -> Vec<Vec<String>> {
    let script = without_expressions(script);
    let mut scanner = Scanner::default();
    let mut characters = script.chars().peekable();
    while let Some(character) = characters.next() {
        scanner.read(character, &mut characters);
    }
    scanner.end_command();
    scanner.commands
}

/// Replaces each `${{ }}` with a word that is no command.
fn without_expressions(script: &str) -> String {
    let mut parts = script.split("${{");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| text + "?" + part.split_once("}}").map_or("", |(_, after)| after))
}

#[derive(Default)]
struct Scanner {
    commands: Vec<Vec<String>>,
    current: OpenCommand,
    /// The commands that wait for the end of a `(` within them.
    outer: Vec<OpenCommand>,
    /// The word that ends the here-document that begins after this line.
    document_end: Option<String>,
}

#[derive(Default)]
struct OpenCommand {
    words: Vec<String>,
    word: String,
    quote: Option<char>,
}

impl Scanner {
    fn read(&mut self, character: char, rest: &mut Peekable<Chars<'_>>) {
        match (self.current.quote, character) {
            (Some(open), _) if character == open => self.current.quote = None,
            (None | Some('"'), '\\') => self.current.word.extend(rest.next().filter(|next| *next != '\n')),
            (None | Some('"'), '$') if rest.next_if_eq(&'(').is_some() => self.open_parenthesis(),
            (Some(_), _) => self.current.word.push(character),
            (None, '"' | '\'') => self.current.quote = Some(character),
            (None, '#') if self.current.word.is_empty() => {
                while rest.next_if(|next| *next != '\n').is_some() {}
            }
            (None, '<') if rest.next_if_eq(&'<').is_some() => self.document_end = document_end(rest),
            (None, '(') => self.open_parenthesis(),
            (None, ')') => {
                self.end_command();
                self.current = self.outer.pop().unwrap_or_default();
            }
            (None, '\n') => {
                self.end_command();
                if let Some(end) = self.document_end.take() {
                    while rest.peek().is_some()
                        && rest.by_ref().take_while(|c| *c != '\n').collect::<String>().trim() != end
                    {
                    }
                }
            }
            (None, ';' | '&' | '|' | '`') => self.end_command(),
            (None, ' ' | '\t' | '\r' | '<' | '>') => self.end_word(),
            (None, _) => self.current.word.push(character),
        }
    }

    fn open_parenthesis(&mut self) {
        self.outer.push(std::mem::take(&mut self.current));
    }

    fn end_word(&mut self) {
        let OpenCommand { words, word, .. } = &mut self.current;
        words.extend((!word.is_empty()).then(|| std::mem::take(word)));
    }

    fn end_command(&mut self) {
        self.end_word();
        let words = std::mem::take(&mut self.current.words);
        let mut words = Vec::from_iter(words.into_iter().skip_while(|word| leads_up_to_command(word)));
        if let Some(program) = words.first_mut() {
            // Only the system's directories: a script of the repository may have any name.
            if let Some((_, name)) = program.rsplit_once("bin/").filter(|_| program.starts_with('/')) {
                *program = name.to_owned();
            }
            self.commands.push(words);
        }
    }
}

/// Returns true for a prefix such as `sudo`, for its options and durations, and for a variable's assignment.
fn leads_up_to_command(word: &str) -> bool {
    PREFIXES.contains(&word)
        || word.starts_with(|c: char| c == '-' || c.is_ascii_digit())
        || word.contains('=')
}

/// Reads the word after `<<`. Returns None for `<<<` and for a shift.
fn document_end(rest: &mut Peekable<Chars<'_>>) -> Option<String> {
    if rest.next_if_eq(&'<').is_some() {
        return None;
    }
    while rest.next_if(|c| matches!(c, '-' | ' ')).is_some() {}
    let word = std::iter::from_fn(|| rest.next_if(|c| c.is_alphanumeric() || "_-'\"\\".contains(*c)));
    let word = String::from_iter(word.filter(|c| !"'\"\\".contains(*c)));
    word.starts_with(|c: char| c.is_alphabetic() || c == '_').then_some(word)
}

#[cfg(test)]
mod tests {
    use super::commands;

    #[test]
    fn programs_are_found_where_a_shell_runs_them() {
        for (script, wanted) in [
            ("a 1 && b | c; d &\ne", "a b c d e"),
            ("sudo -E X=1 timeout 5m /usr/bin/a \\\n b", "a"),
            ("if ! a; then b; fi", "a b fi"),
            ("x=\"$(a \"$(b)\") c\" d", "b a d"),
            ("echo 'a; b' \"c && d\" # ; e", "echo"),
            ("cat <<-'END' | a\nb\n  END\nc <<< d\ne", "cat a c e"),
            ("(a) && `b`", "a b"),
            ("${{ matrix.a || 'b' }} c; ./bin/d", "? ./bin/d"),
            ("a 'never closed\nb", "a"),
        ] {
            let programs = Vec::from_iter(commands(script).into_iter().map(|mut words| words.remove(0)));
            assert_eq!(programs.join(" "), wanted, "{script}");
        }
    }
}
