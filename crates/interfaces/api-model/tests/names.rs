//! The API's lists of names, compared with the domain's.

use api_model::dto::names::{EVENTS, OUTCOMES, RUN_OUTCOMES};
use domain::{EventKind, Outcome};

#[test]
fn the_names_are_those_of_the_domain() {
    use Outcome::{Cancelled, Failed, Lost, Skipped, Succeeded, TimedOut};
    assert_eq!([Succeeded, Failed, Cancelled, TimedOut, Skipped, Lost].map(Outcome::as_str), OUTCOMES);
    assert_eq!(RUN_OUTCOMES[1..], OUTCOMES);
    let events: Vec<_> = EventKind::ALL.iter().map(|kind| kind.as_str()).collect();
    assert_eq!(events, EVENTS);
}
