//! The cells of tables.

use client::internals::table::last_cell_range;
use client::table::sanitize;

#[test]
fn control_characters_are_replaced() {
    let nasty = "a\u{1b}[31m\u{7}\u{9b}2J\u{202e}b\n\u{2066}ü";
    assert_eq!(sanitize(nasty), "a\u{fffd}[31m\u{fffd}\u{fffd}2J\u{fffd}b\u{fffd}\u{fffd}ü");
}

#[test]
fn cell_is_not_confused_with_the_same_text_before_it() {
    assert_eq!(
        last_cell_range("ü failed  failed  x", &["ü failed".to_owned(), "failed".to_owned()]),
        Some(11..17)
    );
}
