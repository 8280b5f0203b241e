//! Tests the text form of a join token.

use raft_store::JoinTicket;
use raft_store::internals::join::MAX_BYTES;

#[test]
fn join_token_round_trips_and_garbage_is_refused() {
    let ticket =
        JoinTicket::new([7; 32], [0xab; 32], ["127.0.0.1:7071".to_owned(), "n.example:1".to_owned()]);
    let text = ticket.to_string();
    assert_eq!(text.parse(), Ok(ticket.clone()));
    assert_eq!(format!(" {text}\n").parse(), Ok(ticket.clone()));
    assert!(!format!("{ticket:?}").contains("0707"));
    let long = format!("{text},{}", "x".repeat(MAX_BYTES));
    let many = format!("{text},a:1,b:1,c:1,d:1");
    for bad in [
        "",
        "troupe_0123",
        "troupe-join",
        "troupe-join.07.ab.h:1",
        &text[..text.len() - 30],
        &text.replace("07", "zz"),
        &text.replace("abab", "ab"),
        &text.replace(":7071", ""),
        &text.replace(":7071", ":0"),
        &long,
        &many,
        "troupe-join.ü.ü.h:1",
    ] {
        assert!(bad.parse::<JoinTicket>().is_err(), "{bad}");
    }
}
