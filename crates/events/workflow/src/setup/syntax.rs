//! Reads the part of the shell's language whose commands can all be seen in the text. It stops at anything else, such as
//! a function, `while`, `eval` of a string or a command in the background.
//!
//! It takes linear time and little stack, because it reads scripts from anybody. `prerequisites/shell.rs` is the
//! lenient counterpart, and says why there are two.

use std::ops::Range;

const MAX_DEPTH: usize = 12;
/// Variables whose values differ in each run of the script.
const CHANCE_VARIABLES: [&str; 5] = ["RANDOM", "SRANDOM", "SECONDS", "EPOCH", "HOSTNAME"];
/// Paths whose content differs in each container, or which no snapshot keeps.
const TRANSIENT_PATHS: [&str; 12] = [
    "/dev/random",
    "/dev/urandom",
    "/dev/shm",
    "/dev/tcp/",
    "/dev/udp/",
    "/etc/hostname",
    "/etc/hosts",
    "/etc/resolv.conf",
    "/proc/",
    "/run/",
    "/sys/",
    "/var/run/",
];

/// A program with its arguments.
#[derive(Debug, Default)]
pub(super) struct Command {
    /// Without quotes and redirections. A substitution stands as `$`.
    pub(super) words: Vec<String>,
    /// Whether its output goes to a file, another command or a substitution.
    pub(super) is_captured: bool,
    /// Whether the script goes on to decide something by its exit code.
    pub(super) is_condition: bool,
    /// Whether the script may succeed although it fails.
    pub(super) may_fail: bool,
    /// Whether it reads the output of the command before it.
    pub(super) is_piped: bool,
    /// Whether it runs in a shell of its own, and so cannot change the script's variables or directory.
    pub(super) is_in_subshell: bool,
}

/// A piece of the script that ends at a line's end, `;` or `&&`.
#[derive(Debug)]
pub(super) struct Statement {
    pub(super) range: Range<usize>,
    pub(super) commands: Vec<Command>,
    /// Whether `&&` follows.
    pub(super) guards_next: bool,
    /// Whether the text of a here-document follows its line.
    pub(super) has_document: bool,
}

/// Returns the leading statements that can be read, and whether they are the whole script.
pub(super) fn read(script: &str) -> (Vec<Statement>, bool) {
    let mut reader = Reader { text: script, at: 0, depth: 0, commands: Vec::new(), document: None };
    let mut all = Vec::new();
    loop {
        if reader.skip_separators().is_none() {
            return (all, false);
        }
        if reader.rest().is_empty() {
            return (all, true);
        }
        match reader.statements() {
            Some(more) => all.extend(more),
            None => return (all, false),
        }
    }
}

/// Each method returns None at text that it does not read.
struct Reader<'a> {
    text: &'a str,
    at: usize,
    depth: usize,
    commands: Vec<Command>,
    /// The word that ends the here-document after this line, and whether the shell expands its text.
    document: Option<(String, bool)>,
}

/// A pipeline of a list that is joined by `&&` and `||`.
struct Link {
    range: Range<usize>,
    first_command: usize,
    is_before_or: bool,
}

impl<'a> Reader<'a> {
    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn take(&mut self, text: &str) -> bool {
        let is_next = self.rest().starts_with(text);
        self.at += if is_next { text.len() } else { 0 };
        is_next
    }

    fn next_char(&mut self) -> Option<char> {
        self.rest().chars().next().inspect(|next| self.at += next.len_utf8())
    }

    fn is_at_keyword(&self, word: &str) -> bool {
        self.rest().strip_prefix(word).is_some_and(|after| after.chars().next().is_none_or(ends_word))
    }

    fn take_keyword(&mut self, word: &str) -> bool {
        self.is_at_keyword(word) && self.take(word)
    }

    fn skip_blanks(&mut self) {
        while self.take(" ") || self.take("\t") || self.take("\r") || self.take("\\\n") {}
        if self.rest().starts_with('#') {
            self.at += self.rest().find('\n').unwrap_or(self.rest().len());
        }
    }

    fn skip_lines(&mut self) -> Option<()> {
        self.skip_blanks();
        while self.take("\n") {
            self.skip_document()?;
            self.skip_blanks();
        }
        Some(())
    }

    fn skip_separators(&mut self) -> Option<()> {
        self.skip_lines()?;
        while !self.rest().starts_with(";;") && self.take(";") {
            self.skip_lines()?;
        }
        Some(())
    }

    fn skip_document(&mut self) -> Option<()> {
        let Some((end, is_expanded)) = self.document.take() else { return Some(()) };
        for line in self.rest().split_inclusive('\n') {
            self.at += line.len();
            if line.trim_start_matches('\t').trim_end_matches('\n') == end {
                return Some(());
            }
            if is_expanded && (line.contains("$(") || line.contains('`') || is_transient(line)) {
                return None;
            }
        }
        None
    }

    /// Reads a list at the top of the script. One that has only `&&` becomes several statements.
    fn statements(&mut self) -> Option<Vec<Statement>> {
        let mut links = self.and_or()?;
        let has_or = links.iter().any(|link| link.is_before_or);
        let has_document = self.text[links.first()?.range.start..self.at].contains("<<");
        if has_or {
            let end = links.last()?.range.end;
            links.truncate(1);
            links[0].range.end = end;
        }
        let mut all = Vec::new();
        for Link { range, first_command, .. } in links.into_iter().rev() {
            let commands = self.commands.split_off(first_command);
            all.push(Statement { range, commands, guards_next: !all.is_empty(), has_document });
        }
        all.reverse();
        self.is_at_end_of_list().then_some(all)
    }

    fn is_at_end_of_list(&self) -> bool {
        self.rest().is_empty() || self.rest().starts_with(['\n', ';'])
    }

    fn and_or(&mut self) -> Option<Vec<Link>> {
        let mut links = Vec::new();
        let first = self.commands.len();
        // Each command is marked once, although it stands before several operators.
        let mut excused = first;
        loop {
            let start = self.at;
            let first_command = self.commands.len();
            let end = self.pipeline()?;
            let is_before_or = self.take("||");
            links.push(Link { range: start..end, first_command, is_before_or });
            if !is_before_or && !self.take("&&") {
                return Some(links);
            }
            self.mark(first_command, |command| command.is_condition = true);
            if is_before_or {
                self.mark(excused, |command| command.may_fail = true);
                excused = self.commands.len();
            }
            self.skip_lines()?;
        }
    }

    fn mark(&mut self, from: usize, change: impl Fn(&mut Command)) {
        self.commands[from..].iter_mut().for_each(change);
    }

    /// Returns where it ends, and skips the blanks after it.
    fn pipeline(&mut self) -> Option<usize> {
        let first = self.commands.len();
        let is_negated = self.take_keyword("!");
        let mut is_piped = false;
        loop {
            self.skip_blanks();
            let from = self.commands.len();
            let end = self.command()?;
            let has_pipe = !self.rest().starts_with("||") && self.take("|");
            self.mark(from, |command| {
                command.is_piped |= is_piped;
                command.is_in_subshell |= is_piped || has_pipe;
                command.is_captured |= has_pipe;
                command.may_fail |= has_pipe;
            });
            if !has_pipe {
                self.mark(first, |command| command.may_fail |= is_negated);
                return Some(end);
            }
            is_piped = true;
            self.skip_lines()?;
        }
    }

    /// Reads lists up to one of the `ends`, and returns that.
    fn lists(&mut self, ends: &[&'static str]) -> Option<&'static str> {
        self.depth += 1;
        while self.depth <= MAX_DEPTH {
            self.skip_separators()?;
            let is_next = |end: &&str| match *end {
                ")" | ";;" => self.rest().starts_with(end),
                word => self.is_at_keyword(word),
            };
            if let Some(end) = ends.iter().copied().find(is_next) {
                self.depth -= 1;
                return self.take(end).then_some(end);
            }
            self.and_or()?;
        }
        None
    }

    fn subshell(&mut self, is_captured: bool) -> Option<()> {
        let from = self.commands.len();
        self.lists(&[")"])?;
        self.mark(from, |command| {
            command.is_in_subshell = true;
            command.is_captured |= is_captured;
            command.may_fail |= is_captured;
        });
        Some(())
    }

    /// Returns where it ends, and skips the blanks after it.
    fn command(&mut self) -> Option<usize> {
        let from = self.commands.len();
        if self.take_keyword("if") {
            self.branches()?;
        } else if self.take_keyword("for") {
            self.for_loop()?;
        } else if self.take_keyword("case") {
            self.cases()?;
        } else if self.take_keyword("{") {
            self.lists(&["}"])?;
        } else if self.take_keyword("[[") {
            self.double_brackets()?;
        } else if !self.rest().starts_with("((") && self.take("(") {
            self.subshell(false)?;
        } else {
            let (command, end) = self.words()?;
            let is_empty = command.words.is_empty();
            self.commands.push(command);
            return (!is_empty).then_some(end);
        }
        let (after, end) = self.words()?;
        self.mark(from, |command| command.is_captured |= after.is_captured);
        after.words.is_empty().then_some(end)
    }

    fn branches(&mut self) -> Option<()> {
        loop {
            let from = self.commands.len();
            self.lists(&["then"])?;
            self.mark(from, |command| (command.is_condition, command.may_fail) = (true, true));
            match self.lists(&["elif", "else", "fi"])? {
                "elif" => {}
                "else" => return self.lists(&["fi"]).map(drop),
                _ => return Some(()),
            }
        }
    }

    /// The loop's variable counts as an assignment.
    fn for_loop(&mut self) -> Option<()> {
        let name = self.words()?.0.words.into_iter().next()?;
        self.commands.push(Command { words: vec![format!("{name}=")], ..Command::default() });
        self.skip_separators()?;
        self.take_keyword("do").then_some(())?;
        self.lists(&["done"]).map(drop)
    }

    fn cases(&mut self) -> Option<()> {
        self.skip_blanks();
        self.word()?;
        self.skip_lines()?;
        self.take_keyword("in").then_some(())?;
        loop {
            self.skip_lines()?;
            if self.take_keyword("esac") {
                return Some(());
            }
            self.words()?;
            while self.take("|") {
                self.words()?;
            }
            self.take(")").then_some(())?;
            if self.lists(&[";;", "esac"])? == "esac" {
                return Some(());
            }
        }
    }

    fn double_brackets(&mut self) -> Option<()> {
        loop {
            self.skip_blanks();
            if self.take_keyword("]]") {
                self.commands.push(Command { words: vec!["test".to_owned()], ..Command::default() });
                return Some(());
            }
            if !["&&", "||", "(", ")", "<", ">"].iter().any(|operator| self.take(operator)) {
                self.word()?;
            }
        }
    }

    /// Reads words and redirections. Also returns where the last one ends.
    fn words(&mut self) -> Option<(Command, usize)> {
        let mut command = Command::default();
        let mut end = self.at;
        loop {
            self.skip_blanks();
            let descriptor = self.rest().bytes().next().filter(u8::is_ascii_digit);
            let after = &self.rest()[usize::from(descriptor.is_some())..];
            if after.starts_with(['<', '>']) || self.rest().starts_with("&>") {
                self.at += usize::from(descriptor.is_some());
                command.is_captured |= self.redirection()? && descriptor != Some(b'2');
            } else if self.rest().chars().next().is_none_or(ends_word) {
                return Some((command, end));
            } else {
                command.words.push(self.word()?);
            }
            end = self.at;
        }
    }

    /// Returns whether it writes to a file.
    fn redirection(&mut self) -> Option<bool> {
        let operators = ["<<<", "<<-", "<<", "&>>", "&>", ">>", ">&", ">", "<"];
        let operator = operators.into_iter().find(|operator| self.take(operator))?;
        self.skip_blanks();
        let is_quoted = self.rest().starts_with(['\'', '"', '\\']);
        let target = self.word()?;
        if matches!(operator, "<<" | "<<-") {
            return self.document.replace((target, !is_quoted)).is_none().then_some(false);
        }
        Some(operator.ends_with('>') && !target.starts_with("/dev/"))
    }

    fn word(&mut self) -> Option<String> {
        let mut word = String::new();
        let mut is_quoted = false;
        let start = self.at;
        while self.rest().chars().next().is_some_and(|next| is_quoted || !ends_word(next)) {
            match self.next_char()? {
                '"' => is_quoted = !is_quoted,
                '\'' if !is_quoted => {
                    let length = self.rest().find('\'')?;
                    word.push_str(&self.rest()[..length]);
                    self.at += length + 1;
                }
                '\\' => word.extend(self.next_char().filter(|next| *next != '\n')),
                '`' => return None,
                '$' => self.expansion(&mut word, is_quoted)?,
                other => word.push(other),
            }
        }
        (!is_quoted && self.at > start && !is_transient(&word)).then_some(word)
    }

    fn expansion(&mut self, word: &mut String, is_quoted: bool) -> Option<()> {
        word.push('$');
        if self.rest().starts_with("((") || !is_quoted && self.rest().starts_with('\'') {
            return None;
        }
        if self.take("(") {
            // The blank keeps `$(a)$(b)` from reading as `$$`.
            word.push(' ');
            return self.subshell(true);
        }
        if self.take("{") {
            let inner = &self.rest()[..self.rest().find('}')?];
            // These could hide a command or the true end, or assign a variable.
            if inner.contains(['(', '`', '"', '\'', '\\', '{', '=']) {
                return None;
            }
            word.push_str(inner);
            self.at += inner.len() + 1;
        }
        Some(())
    }
}

fn ends_word(character: char) -> bool {
    " \t\r\n;&|()<>".contains(character)
}

/// Returns whether the text names something that a snapshot cannot stand for.
fn is_transient(text: &str) -> bool {
    let mut variables = text.split('$').skip(1).map(|after| after.trim_start_matches('{'));
    let starts_path = |at: usize| !text[..at].ends_with(|c: char| c.is_ascii_alphanumeric());
    text.contains("$$")
        || variables.any(|variable| CHANCE_VARIABLES.iter().any(|name| variable.starts_with(name)))
        || TRANSIENT_PATHS.iter().any(|path| text.match_indices(path).any(|(at, _)| starts_path(at)))
}
