//! Expressions that test a node's attributes.

use domain::Expression;

#[test]
fn expressions_test_attributes() {
    let node = [("arch", "ARM64"), ("kernel", "6.10.0-18-arm64"), ("ssd", "false"), ("gpu", "Tesla T4")];
    let attribute =
        |name: &str, test: &dyn Fn(&str) -> bool| node.iter().any(|(key, value)| *key == name && test(value));
    for (text, expected) in [
        ("Arch==arm64", true),
        ("arch != 'arm64'", false),
        ("gpu in [a100, \"tesla t4\"]", true),
        ("kernel > 6.9 &&\r\n kernel <= 6.10 && kernel < 7", true),
        ("kernel >= 6.10.1", false),
        ("gpu && !ssd && !zone && zone != a", true),
        ("zone == a || zone < 1 || gpu >= 0", false),
        ("gpu || ssd && zone", true),
        ("(gpu || ssd) && zone", false),
    ] {
        let expression: Expression = text.parse().unwrap();
        assert_eq!(expression.is_true(&attribute), expected, "{text}");
        assert_eq!(expression.to_string().parse(), Ok(expression));
    }
}

#[test]
fn errors_say_what_was_expected_and_where() {
    for (text, expected) in [
        ("", "expected the name of an attribute at character 1 of the expression, found its end"),
        ("arch = arm64", "expected `==` at character 6"),
        ("a and b", "expected `&&` or `||` at character 3 of the expression, found \"and\""),
        ("memory_mib > 4Gi", "expected a whole number or a version such as 6.1 at character 14"),
        ("a == “b”", "expected a value at character 6"),
        ("a == 'b", "closing quote"),
        ("a in (b)", "expected `[`"),
        ("a in [b c]", "expected `]` or `,`"),
        ("(a", "expected `)`"),
        (&"(".repeat(1000), "nested more than 16"),
        (&"a".repeat(1025), "1025 bytes"),
    ] {
        let error = text.parse::<Expression>().unwrap_err().to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}
