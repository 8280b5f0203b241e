//! Filtering and formatting the stream of events.

use api::internals::events::{EventFilter, frames, parse_types};
use api::query::Queries;
use domain::{Change, ChangeId, ChangeSubject, NodeChange, NodeId, RunChange, RunId, Timestamp};
use raft_store::Changes;

#[test]
fn run_is_loaded_only_for_an_event_that_may_be_sent() {
    let queries = Queries::new(Default::default(), None);
    let types = Some(parse_types("run.created,run.removed").unwrap());
    let filter = EventFilter { types, run: Some(RunId(1)), ..EventFilter::default() };
    let needed =
        |id, how| filter.needed_run(&queries, ChangeSubject::Run { run: RunId(id), repo: None, how });
    assert_eq!(needed(1, RunChange::Created), Some(RunId(1)));
    assert_eq!(needed(2, RunChange::Created), None);
    assert_eq!(needed(1, RunChange::Paused), None);
    assert_eq!(needed(1, RunChange::Removed), None);
}

#[test]
fn gap_comes_first_and_passes_every_filter() {
    let id = |index| ChangeId { index, ordinal: 0 };
    let subject = ChangeSubject::Node { node: NodeId(1), drains: false, how: NodeChange::Lost };
    let changes = Changes {
        gap: Some(id(7)),
        items: vec![Change { id: id(8), at: Timestamp(1), subject }],
        next: id(8),
    };
    for (selected, expected) in
        [("node", "event:gap id:7-0 event:node.lost id:8-0"), ("run", "event:gap id:7-0")]
    {
        let filter = EventFilter { types: Some(parse_types(selected).unwrap()), ..EventFilter::default() };
        let text = frames(&Queries::new(Default::default(), None).open_work(), &filter, &changes);
        let lines: Vec<_> = text.split_whitespace().filter(|line| !line.starts_with("data:")).collect();
        assert_eq!(lines.join(" "), expected);
    }
}
