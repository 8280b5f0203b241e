//! Reading the hosts of `troupe network allow --file`.

use client::internals::host_file::parse;

#[test]
fn file_is_read_as_people_save_it() {
    for text in [
        "a.test\n*.b.test:443",
        "# registries\r\n\r\n A.test\t# npm\r\n*.b.test:443\r\n",
        "a.test\r\u{feff}*.b.test:443\r",
        "  - a.test\n  - '*.b.test:443'\n",
        "\"a.test\", \"*.b.test:443\",\n",
    ] {
        assert_eq!(parse(text).unwrap(), ["a.test", "*.b.test:443"], "{text:?}");
    }
}

#[test]
fn mistake_names_its_line() {
    for (text, message) in [
        ("a.test\r\nhttps://b.test", "line 2: cannot use"),
        ("a.test for npm", "line 1: expected a comma"),
        ("# nothing\n", "it has no hosts"),
    ] {
        assert!(parse(text).unwrap_err().to_string().starts_with(message), "{text:?}");
    }
}
