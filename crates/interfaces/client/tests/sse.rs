//! Parsing server-sent events.

use client::internals::sse::{Event, EventTooLong, MAX_EVENT_BYTES, Parser};

const STREAM: &str = ":\n\nevent:output\ndata:YQ==\nid:1\n\nevent: end\r\ndata:\r\n\r\nretry:5\n\ndata: x\ndata:\ndata:y\n\nevent:cut";

fn event(id: Option<&str>, kind: &str, data: &str) -> Event {
    Event { id: id.map(str::to_owned), kind: kind.to_owned(), data: data.to_owned() }
}

#[test]
fn events_come_out_whole_however_the_bytes_are_cut() {
    let expected = [event(Some("1"), "output", "YQ=="), event(None, "end", ""), event(None, "", "x\n\ny")];
    for size in 1..=STREAM.len() {
        let mut parser = Parser::default();
        let mut found = Vec::new();
        for part in STREAM.as_bytes().chunks(size) {
            parser.push(part);
            while let Some(event) = parser.next_event().unwrap() {
                found.push(event);
            }
        }
        assert_eq!(found, expected, "in pieces of {size} bytes");
    }
}

#[test]
fn an_endless_event_is_refused() {
    let mut lines = Parser::default();
    let line = format!("data:{}\n", "x".repeat(1 << 20));
    let refused = (0..5).any(|_| {
        lines.push(line.as_bytes());
        lines.next_event() == Err(EventTooLong)
    });
    assert!(refused);
    let mut one = Parser::default();
    one.push(&vec![b'x'; MAX_EVENT_BYTES + 1]);
    assert_eq!(one.next_event(), Err(EventTooLong));
}
