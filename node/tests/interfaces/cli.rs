//! The command line: commands, options, arguments, variables and defaults, from the parser itself; and command lines that it takes.
//!
//! An option that has two names is there under both, so that one that keeps its old name as an alias has all that it had.

use api::Code;
use clap::{Arg, ArgAction, Command, CommandFactory};
use domain::NodeId;
use node::cli::{Cli, Failure};
use node::server::Error;
use serde_json::Value;

use super::baseline;
use super::facts::Facts;

#[test]
fn commands_and_options_that_there_were_are_there() {
    baseline::hold("cli.txt", &facts(Cli::command()));
}

/// `command-lines.txt` is written by hand: limits and forms of values are known to the parser alone.
#[test]
fn command_lines_that_were_taken_are_taken() {
    for (commit, text) in baseline::files("command-lines.txt") {
        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let taken = Cli::command().try_get_matches_from(line.split_whitespace());
            assert!(taken.is_ok(), "{commit}: {line}: {}", taken.unwrap_err());
        }
    }
}

/// The other exit codes are those of commands as they really end (`exit-codes.txt`).
#[test]
fn errors_have_the_status_and_the_exit_code_that_they_had() {
    let mut facts = Facts::default();
    let description: Value = serde_json::from_str(include_str!("../../../docs/openapi.json")).unwrap();
    for code in description["components"]["schemas"]["Code"]["oneOf"].as_array().unwrap() {
        let code: Code = serde_json::from_value(code["const"].clone()).unwrap();
        let name = serde_json::to_value(code).unwrap();
        facts.offer(format!(
            "{}: {}, exit code {}",
            name.as_str().unwrap(),
            code.status().as_u16(),
            code.exit_code()
        ));
    }
    let removed = Failure::from(Error::Removed { node: NodeId(1), name: "one".to_owned() });
    facts.offer(format!("a node that was removed: exit code {}", removed.exit_code()));
    baseline::hold("errors.txt", &facts);
}

/// The facts of a command and all below it.
pub fn facts(mut command: Command) -> Facts {
    command.build();
    let mut facts = Facts::default();
    for option in command.get_arguments().filter(|option| option.is_global_set()) {
        argument("every command", option, &mut facts);
    }
    walk(&[command.get_name().to_owned()], &command, &mut facts);
    facts
}

fn walk(paths: &[String], command: &Command, facts: &mut Facts) {
    for path in paths {
        facts.offer(path);
        let own = command.get_arguments().filter(|one| !one.is_global_set());
        own.for_each(|one| argument(path, one, facts));
    }
    // The library's own `help` has a copy of everything.
    for child in command.get_subcommands().filter(|child| child.get_name() != "help") {
        let names = || std::iter::once(child.get_name()).chain(child.get_all_aliases());
        let below: Vec<_> =
            paths.iter().flat_map(|path| names().map(move |name| format!("{path} {name}"))).collect();
        walk(&below, child, facts);
    }
}

fn argument(path: &str, one: &Arg, facts: &mut Facts) {
    let mut names: Vec<_> = one.get_long_and_visible_aliases().unwrap_or_default();
    names.extend(one.get_all_aliases().unwrap_or_default());
    let mut names: Vec<_> = names.into_iter().map(|name| format!("--{name}")).collect();
    for short in one.get_short_and_visible_aliases().unwrap_or_default() {
        names.iter().for_each(|name| facts.offer(format!("{path} -{short} is {name}")));
    }
    names.extend(one.get_index().map(|index| format!("argument {index}")));
    for name in names {
        if one.is_required_set() {
            facts.demand(path, &name);
        }
        let at = format!("{path} {name}");
        facts.offer(&at);
        match one.get_action() {
            ArgAction::Set | ArgAction::Append => values(&at, one, facts),
            _ => facts.offer(format!("{at} takes nothing")),
        }
        if let Some(variable) = one.get_env() {
            facts.offer(format!("{at} may be in {}", variable.display()));
        }
    }
}

fn values(at: &str, one: &Arg, facts: &mut Facts) {
    // Without `=`, the option could take the next word as its value.
    if one.is_require_equals_set() && one.get_num_args().is_some_and(|count| count.min_values() == 0) {
        facts.offer(format!("{at} takes nothing"));
    }
    let words = one.get_possible_values();
    words.iter().for_each(|word| facts.offer(format!("{at} takes {:?}", word.get_name())));
    if words.is_empty() {
        facts.offer(format!("{at} takes string"));
    }
    if matches!(one.get_action(), ArgAction::Append) {
        facts.offer(format!("{at} may be given several times"));
    }
    if let Some(delimiter) = one.get_value_delimiter() {
        facts.offer(format!("{at} may be several with {delimiter:?} between them"));
    }
    for default in one.get_default_values().iter().filter(|default| !default.is_empty()) {
        facts.offer(format!("{at} is {default:?} unless given"));
    }
}
