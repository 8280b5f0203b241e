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
    for (bad, why) in [
        ("", "does not begin"),
        ("troupe_0123", "does not begin"),
        ("troupe-join", "its secret"),
        ("troupe-join.07.ab.h:1", "its secret"),
        (&text[..text.len() - 30], "its fingerprint"),
        (&text.replace("07", "zz"), "its secret"),
        (&text.replace("abab", "ab"), "its fingerprint"),
        (&text.replace(":7071", ""), "one to five addresses"),
        (&text.replace(":7071", ":0"), "one to five addresses"),
        (&long, "too long"),
        (&many, "one to five addresses"),
        ("troupe-join.ü.ü.h:1", "its secret"),
    ] {
        let error = bad.parse::<JoinTicket>().expect_err(bad);
        assert!(error.to_string().contains(why), "{bad}: {error}");
    }
}
