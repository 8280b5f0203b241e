//! The JSON lines of `troupe audit`.

use client::internals::audit::to_line;

#[test]
fn lines_keep_terminal_controls_as_escapes() {
    let record = serde_json::json!({ "target": "a\u{1b}\u{9b}\u{202e}ü" });
    assert_eq!(to_line(&record), r#"{"target":"a\u001b\u009b\u202eü"}"#);
}
