//! The results and errors of `--jq`.

use client::internals::jq::{Error, Expression};

fn apply(code: &str) -> Result<String, Error> {
    let mut lines = Vec::new();
    let filter = code.parse::<Expression>()?.compile()?;
    filter.apply(r#"["a\t\"\\", 457000000000001, null]"#, |line| {
        lines.push(line);
        Ok::<_, Error>(())
    })?;
    Ok(lines.join("|"))
}

#[test]
fn results_are_formatted_as_by_gh() {
    for (code, expected) in [
        (".[]", "a\t\"\\|457000000000001|"),
        ("{a: .[9].b}", r#"{"a":null}"#),
        ("@tsv", "a\\t\"\\\\\t457000000000001\t"),
        ("@csv", "\"a\t\"\"\\\",457000000000001,"),
        (r#"[1, null], [] | join(",")"#, "1,|"),
        ("40 / 2, 1 / 2", "20|0.5"),
        ("[{a: 1}] | INDEX(.a)", r#"{"1":{"a":1}}"#),
        (".[] | IN(null, 1)", "false|false|true"),
    ] {
        assert_eq!(apply(code).unwrap(), expected, "{code}");
    }
}

#[test]
fn mistakes_are_told_apart() {
    assert!(matches!(apply(".["), Err(Error::Syntax { .. })));
    assert!(matches!(apply("lenght"), Err(Error::Undefined { .. })));
    assert!(matches!(apply(".name"), Err(Error::Evaluation { .. })));
}
