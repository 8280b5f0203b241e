//! Every option that takes a duration accepts the same syntax.

use clap::CommandFactory as _;
use node::cli::Cli;

/// Command lines that end with such an option.
const OPTIONS: [&str; 6] = [
    "submit true --timeout",
    "drain one --deadline",
    "environment set app live --wait",
    "run watch --wait",
    "token create ci --expires-in",
    "logs app#1 --since",
];

fn parse(line: &str, value: &str) -> Result<clap::ArgMatches, clap::Error> {
    Cli::command().try_get_matches_from(["troupe"].into_iter().chain(line.split(' ')).chain([value]))
}

#[test]
fn all_options_accept_the_same_durations() {
    for line in OPTIONS {
        for value in ["90", "0s", "2m", "12h", "7d", "1h30m", "1h 30m"] {
            assert!(parse(line, value).is_ok(), "{line} {value}");
        }
        for value in ["", "h", "1h30", "5M", "500ms", "213503982334602d", "٣"] {
            assert!(parse(line, value).is_err(), "{line} {value}");
        }
        let error = parse(line, "soon").unwrap_err().to_string();
        assert!(error.contains("1h30m"), "the error does not show the syntax: {error}");
    }
}

#[test]
fn units_are_seconds_minutes_hours_and_days() {
    let timeout = |value| {
        let matches = parse(OPTIONS[0], value).ok()?;
        matches.subcommand_matches("submit")?.get_one::<u32>("timeout").copied()
    };
    let seconds = ["90", "0s", "2m", "12h", "7d", "1h30m"].map(timeout);
    assert_eq!(seconds, [90, 0, 120, 43_200, 604_800, 5400].map(Some));
    assert_eq!(timeout("50000d"), None);
}
