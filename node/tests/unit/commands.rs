//! The definition of the command line.

use clap::CommandFactory as _;
use node::cli::Cli;

#[test]
fn the_commands_are_consistent() {
    Cli::command().debug_assert();
}

#[test]
fn program_without_a_node_knows_every_command() {
    let names = |program: clap::Command| {
        Vec::from_iter(program.get_subcommands().map(|one| one.get_name().to_owned()))
    };
    assert_eq!(names(client::standalone::Cli::command()), names(Cli::command()));
}
