//! The hints that follow a failed command.

use api_model::{Code, Problem};
use clap::Parser as _;
use client::internals::hints::{LIST_COMMANDS, for_failure, for_problem};
use client::standalone::Cli;
use cluster_state::Denial;

#[test]
fn real_denials_and_refusals_get_their_hints() {
    let forbidden = |denial: Denial| Problem::new(Code::Forbidden, denial.to_string());
    for (problem, words) in [
        (forbidden(Denial::OutsideGrant), "ask an administrator"),
        (forbidden(Denial::NoAdHocJobs), "ask an administrator"),
        (forbidden(Denial::NoRole(domain::Role::Maintainer)), "in the forge"),
        (Problem::from(domain::not_found("run", "x")), "troupe runs"),
        (Problem::from(domain::wrong_state("job x", "finished", "opening a shell")), "--debug"),
    ] {
        assert!(for_problem(&problem).is_some_and(|hint| hint.contains(words)), "{problem}");
    }
}

#[test]
fn hints_for_missing_things_name_real_commands() {
    for (kind, _) in LIST_COMMANDS {
        let hint = for_failure(&Problem::not_found(kind, &"x").into()).unwrap().replace("RUN", "demo#1");
        let (_, command) = hint.split_once(": ").unwrap();
        assert!(Cli::try_parse_from(command.split(' ')).is_ok(), "{command}");
    }
}
