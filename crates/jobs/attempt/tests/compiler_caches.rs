//! Which compilers' caches a job gets.

use attempt::internals::compiler_caches::with_directories;
use domain::{Event, EventKind};

#[test]
fn fork_gets_the_single_objects_of_a_push() {
    let tools = |event: &Event| with_directories(vec!["go", "cargo"], &[], event).join(",");
    assert_eq!(tools(&Event::new(EventKind::Push)), "go,go-directory,go-sharing,cargo,cargo-directory");
    let fork = Event { from_fork: true, ..Event::new(EventKind::PullRequest) };
    assert_eq!(tools(&fork), "go,cargo,cargo-directory");
}
