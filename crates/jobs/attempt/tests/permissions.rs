//! The permissions of a job's token.

use attempt::internals::permissions::for_event;
use domain::{Event, EventKind};

#[test]
fn forks_only_read_and_files_decide_otherwise() {
    let push = Event::new(EventKind::Push);
    let fork = Event { from_fork: true, ..Event::new(EventKind::PullRequest) };
    let of = |stated: Option<&[(&str, &str)]>, event: &Event| {
        let owned = |(name, level): &(&str, &str)| ((*name).to_owned(), (*level).to_owned());
        for_event(stated.map(|all| all.iter().map(owned).collect()), event)
            .into_iter()
            .map(|(name, level)| format!("{name}:{level}"))
            .collect::<Vec<_>>()
    };
    assert_eq!(of(None, &push), ["contents:read", "packages:read"]);
    assert_eq!(of(None, &fork), ["contents:read", "packages:read"]);
    let writing = Some(&[("contents", "write")][..]);
    assert_eq!(
        (of(writing, &push), of(writing, &fork)),
        (vec!["contents:write".to_owned()], vec!["contents:read".to_owned()])
    );
    assert!(of(Some(&[]), &push).is_empty());
}
