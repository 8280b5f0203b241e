//! Rewrites the two forms of gh that clap cannot parse: `--json FIELDS`, and `--repo` before the verb.

use std::ffi::OsString;

use clap::Command;

/// The command that some arguments name.
pub struct Invocation<'a> {
    /// Its names without aliases, such as `run show`.
    pub path: String,
    command: &'a Command,
    /// The position of the first argument after its name.
    end: usize,
}

impl<'a> Invocation<'a> {
    pub fn find(program: &'a Command, words: &[OsString]) -> Self {
        let mut found = Self { path: String::new(), command: program, end: 1 };
        for (at, word) in words.iter().enumerate().skip(1) {
            let is_value = is_repo_option(&words[at - 1]);
            if let Some(command) = found.command.find_subcommand(word).filter(|_| !is_value) {
                let path = format!("{} {}", found.path, command.get_name()).trim_start().to_owned();
                found = Self { path, command, end: at + 1 };
            }
        }
        found
    }

    /// Returns None if the command has no fields of gh.
    fn fields(&self) -> Option<Vec<String>> {
        let option = self.command.get_arguments().find(|option| option.get_id() == "fields")?;
        Some(option.get_possible_values().iter().map(|field| field.get_name().to_owned()).collect())
    }

    /// Returns whether the word after this one is its value, even if it looks like an option.
    fn takes_any_value(&self, word: &OsString) -> bool {
        let mut options = self.command.get_arguments().filter(|option| option.is_allow_hyphen_values_set());
        options.any(|option| {
            option.get_long().is_some_and(|long| *word == *format!("--{long}"))
                || option.get_short().is_some_and(|short| *word == *format!("-{short}"))
        })
    }

    /// A bare `--json` may also precede a run or a repository. Their names have no comma.
    fn are_fields(&self, word: &str) -> bool {
        let Some(fields) = self.fields() else { return false };
        let is_list = word.contains(',') && !word.contains(['#', '/']);
        let is_field = fields.iter().any(|field| field == word);
        !word.starts_with('-') && (is_list || is_field || self.command.get_positionals().next().is_none())
    }
}

fn is_repo_option(word: &OsString) -> bool {
    word == "-R" || word == "--repo"
}

/// Returns the arguments in Troupe's spelling.
pub fn respell(program: &Command, words: &[OsString]) -> Vec<OsString> {
    let invocation = Invocation::find(program, words);
    let mut respelled = words.to_vec();
    for (at, word) in words.iter().enumerate().skip(invocation.end).take_while(|(_, word)| *word != "--") {
        if invocation.takes_any_value(&words[at - 1]) {
            continue;
        }
        let next = words.get(at + 1).and_then(|next| next.to_str());
        if let Some(fields) = word.to_str().and_then(|word| word.strip_prefix("--json=")) {
            respelled[at] = format!("--fields={fields}").into();
        } else if word == "--json" && next.is_some_and(|next| invocation.are_fields(next)) {
            respelled[at] = "--fields".into();
        }
    }
    if let Some(at) = (1..invocation.end).find(|at| is_repo_option(&words[*at])) {
        respelled[at..invocation.end].rotate_left(2);
    }
    respelled
}

fn word_after_json(words: &[OsString]) -> Option<&str> {
    words.windows(2).find(|pair| pair[0] == "--json")?[1].to_str().filter(|word| !word.starts_with('-'))
}

/// If the word after `--json` can be a field or an argument, returns the repository that the second reading names.
pub fn repo_of_other_reading(program: fn() -> Command, words: &[OsString]) -> Option<String> {
    let word = word_after_json(words)?;
    let program = program();
    let invocation = Invocation::find(&program, words);
    invocation.command.get_positionals().find(|one| one.get_id() == "repo" && invocation.are_fields(word))?;
    let all = program.try_get_matches_from(words).ok()?;
    let matches = all.subcommand()?.1.subcommand()?.1;
    let has_option = matches.ids().any(|id| id == "repo_option" || id == "org");
    Some(matches.get_raw("repo").filter(|_| !has_option)?.next()?.to_str()?.to_owned())
}

/// Lists the fields if an error is about the word after `--json`, which may be a misspelled one.
pub fn suggest_fields(program: fn() -> Command, words: &[OsString], error: &str) -> Option<String> {
    let word = word_after_json(words)
        .filter(|word| word.chars().all(char::is_alphabetic) && error.contains(word))?;
    let program = program();
    let invocation = Invocation::find(&program, words);
    let fields = invocation.fields().filter(|_| !invocation.are_fields(word))?;
    Some(format!("if {word} is meant as a field, use one of these: {}", fields.join(", ")))
}
