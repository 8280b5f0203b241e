//! Turning the frames of a log into text.

use api::internals::logs::Text;
use domain::Timestamp;
use storage::logs::{Content, Cursor, Frame, Selection, Stream};

fn frames() -> Vec<u8> {
    let text = |text: &str| Content::Output(Stream::Stdout, text.into());
    let mut out = Vec::new();
    for (offset, content) in
        [(0, text("a\nb")), (3, text("c\nd")), (6, Content::Dropped(1)), (6, Content::Dropped(2))]
    {
        Frame { at: Timestamp(offset), step: 0, spool_end: 0, offset, content }.encode(&mut out);
    }
    out
}

#[test]
fn pages_of_any_size_add_up_to_the_text() {
    for limit in 1..100 {
        let mut all = Vec::new();
        let mut from = 0;
        for _ in 0..9 {
            let mut page = Text::new(from, Some(limit), false);
            all.extend(page.push(&Cursor::new(Selection::from_offset(from)).push(&frames()).unwrap()));
            from = page.next_offset();
        }
        assert_eq!(all, b"a\nbc\nd\ntroupe: the log reached its limit of 6 bytes; the rest was dropped\n");
    }
}

#[test]
fn line_has_the_time_of_its_first_byte() {
    let text = String::from_utf8(Text::new(0, None, true).push(&frames())).unwrap();
    assert!(text.replace("1970-01-01T00:00:00", "").starts_with(".000Z a\n.000Z bc\n.003Z d\n"), "{text}");
}
