//! The groups of commands in `troupe --help`, and the spellings that people guess.

use clap::{Command, CommandFactory as _};
use client::internals::help::{GROUPS, PLURALS};
use client::standalone::Cli;

#[test]
fn help_names_every_command_once() {
    let command = Cli::command();
    let mut all =
        Vec::from_iter(command.get_subcommands().filter(|one| !one.is_hide_set()).map(Command::get_name));
    let mut listed = Vec::from_iter(
        GROUPS.iter().flat_map(|(_, commands)| commands.iter().map(|(name, _)| *name)).chain(PLURALS),
    );
    all.sort_unstable();
    listed.sort_unstable();
    assert_eq!(listed, all);
}

#[test]
fn guessed_commands_parse() {
    for line in [
        "repo view a/b",
        "repo edit a/b --reuse-setup true",
        "repo delete a/b",
        "repo ls",
        "run remove a#1",
        "run rm a#1 --logs",
        "job list",
        "job view a#1/test",
        "node list",
        "secret delete a/b C",
        "environment show a/b c",
        "environment edit a/b c",
        "variable get a/b C",
        "token delete 01J9ZC3V5W6X7Y8Z9A0B1C2D3E",
        "policy edit a/b --pinned",
        "artifact delete a#1 b",
        "artifact download a#1",
        "notify show a",
        "connection edit a",
        "person show a",
        "pool edit a",
        "repo view",
        "secret set C",
        "secret view C",
        "variable set C d",
        "environment edit c --approval",
        "workflow view ci.yml",
        "notify edit a --webhook https://example.com",
        "node delete a",
        "queue ls",
        "job logs a#1/test",
        "run list -R a/b -L 5",
        "run view --log-failed",
        "run download a#1 --dir b",
        "dispatch ci.yml --ref main -f a=b",
    ] {
        let parsed = Cli::command().try_get_matches_from(["troupe"].into_iter().chain(line.split(' ')));
        assert!(parsed.is_ok(), "{line}: {}", parsed.unwrap_err());
    }
}
