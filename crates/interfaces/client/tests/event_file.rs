//! Reading an event from a forge's payload or from a short JSON object.

use client::internals::event_file::parse;
use domain::Event;

#[test]
fn both_forms_give_the_same_event() {
    let forge =
        r#"{"ref": "refs/heads/x", "before": "aa", "after": "bb", "sender": {"login": "me"}, "more": 1}"#;
    let fields = r#"{"event": "push", "ref": "refs/heads/x", "before": "aa", "sha": "bb", "actor": "me", "changed": ["y"]}"#;
    let forge = parse(forge.as_bytes()).unwrap();
    let fields = parse(fields.as_bytes()).unwrap();
    assert_eq!(fields.event.payload, "{}", "only a forge's payload is the event's own");
    assert_eq!(Event { payload: "{}".to_owned(), ..forge.event.clone() }, fields.event);
    assert!(forge.event.payload.contains("more"));
    assert_eq!((forge.changed, fields.changed), (None, Some(vec!["y".to_owned()])));
    assert_eq!(fields.event.before, "aa");
    let marked = parse("\u{feff}{\"ref\": \"refs/heads/x\"}".as_bytes()).unwrap();
    assert_eq!(marked.event.git_ref, "refs/heads/x");
    let unknown = parse(b"{\"event\": \"x\"}").unwrap_err().to_string();
    assert!(unknown.contains("\"x\" is not one of push"), "{unknown}");
}
