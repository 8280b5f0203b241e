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

    /// A bare `--json` may also precede a run or a repository. Their names have no comma.
    fn are_fields(&self, word: &str) -> bool {
        let Some(option) = self.command.get_arguments().find(|option| option.get_id() == "fields") else {
            return false;
        };
        let is_list = word.contains(',') && !word.contains(['#', '/']);
        let is_field = option.get_possible_values().iter().any(|field| field.get_name() == word);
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
