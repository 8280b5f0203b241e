//! Searching the lines of a log.

use api::internals::log_search::{LineSearch, pattern};
use api::logs::outlined::Collector as _;
use std::time::Instant;
use storage::logs::{Line, LineStart};

#[test]
fn search_that_runs_out_of_time_goes_on_without_a_gap_or_a_repeat() {
    // The log is one long line, and the text lies across the place where the first search stops.
    let parts = Vec::from_iter((1..600).map(|number| match number {
        255 => format!("{:>5000}", "pass"),
        256 => format!("{:<5000}", "word"),
        511 => format!("{:>5000}", "password"),
        _ => " ".repeat(5000),
    }));
    let mut next = Some(1);
    let mut found = Vec::new();
    while let Some(first) = next {
        let mut search = LineSearch::new(pattern("password").unwrap(), first, Instant::now());
        for (number, part) in (1..).zip(&parts).filter(|(number, _)| number + 1 >= first) {
            let start = LineStart { number, offset: number * 5000 };
            if !search.take(Line { start, at: domain::Timestamp(0), bytes: part.as_bytes() }) {
                break;
            }
        }
        found.push(Vec::from_iter(search.lines.iter().filter_map(|line| line.number)));
        next = search.stopped_at;
    }
    assert_eq!(found, [vec![], vec![256, 511], vec![]]);
}
