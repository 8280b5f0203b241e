//! Reads small reports in the dialects of common tools.

use std::io::BufReader;

use diagnosis::TestStatus::{Failed, Flaky, Passed, Skipped};
use diagnosis::junit::has_suite;
use diagnosis::{ReportError, TestCase, TestStatus, read_junit};

/// The small buffer splits every tag and character somewhere.
fn read(xml: impl AsRef<[u8]>) -> (Vec<TestCase>, Result<(), ReportError>) {
    let mut cases = Vec::new();
    let result =
        read_junit(BufReader::with_capacity(3, xml.as_ref()), &str::to_owned, |case| cases.push(case));
    (cases, result)
}

fn suite(name: &str, body: &str) -> Vec<TestCase> {
    let (cases, result) = read(format!("<testsuite name='{name}'>{body}</testsuite>"));
    assert_eq!(result, Ok(()));
    cases
}

fn case(body: &str) -> TestCase {
    suite("s", &format!("<testcase name='a'>{body}</testcase>")).remove(0)
}

fn statuses(cases: &[TestCase]) -> Vec<TestStatus> {
    cases.iter().map(|case| case.status).collect()
}

#[test]
fn names_have_their_class_or_suites_once() {
    let cases = suite(
        "cart",
        "<testcase classname='app.SumTest' name='adds'/>
         <testcase classname='sums add' name='sums add'/>
         <testcase classname='add' name='sums add'/>
         <testcase classname='sum' name='summary'/>
         <testsuite name='totals'><testcase classname='test' name='round&#10;up'/></testsuite>
         <testcase name='is empty'/>",
    );
    let expected = [
        "app.SumTest > adds",
        "sums add",
        "sums add",
        "sum > summary",
        "cart > totals > round up",
        "cart > is empty",
    ];
    assert_eq!(Vec::from_iter(cases.iter().map(|case| &case.name)), expected);
}

#[test]
fn long_names_keep_their_ends() {
    let cases = suite(&"é".repeat(400), "<testcase name='a'/><testcase name='b'/>");
    assert_eq!(cases[0].name.chars().count(), 300);
    assert_ne!(cases[0].name, cases[1].name);
}

#[test]
fn status_comes_from_children_or_attributes() {
    let cases = suite(
        "s",
        "<testcase status='run'/><testcase><error/></testcase><testcase><skipped/></testcase>
         <testcase status='fail'/><testcase status='notrun'/><testcase status='run' result='skipped'/>
         <testcase><skipped/><failure/></testcase><testcase><failure/><rerunFailure/></testcase>",
    );
    assert_eq!(statuses(&cases), [Passed, Failed, Skipped, Failed, Skipped, Skipped, Failed, Failed]);
}

#[test]
fn flaky_test_has_a_message_and_no_details() {
    let found = case(
        "<flakyFailure><stackTrace>cold\n\tat org.junit.Assert.fail(Assert.java:8)\n\tat a.B.c(B.java:3)</stackTrace>
         <system-out>noise</system-out></flakyFailure>",
    );
    assert_eq!((found.status, found.message.as_str(), found.details.as_str()), (Flaky, "cold", ""));
    assert_eq!(found.location, Some(("B.java".to_owned(), 3)));
}

#[test]
fn repeated_cases_are_merged_only_for_pytest() {
    let body = "<testcase name='a'/><testcase name='a'><failure/></testcase><testcase name='b'/><testcase name='b'/>";
    assert_eq!(statuses(&suite("pytest", body)), [Failed, Flaky]);
    assert_eq!(statuses(&suite("jest", body)), [Passed, Failed, Passed, Passed]);
}

#[test]
fn times_are_read_in_any_locale() {
    let times = [("1,234.5", 1_234_500), ("1.234,5", 1_234_500), ("0,5", 500), ("2", 2000), ("1.5e-2", 15)];
    for (time, millis) in times.into_iter().chain([("-1", 0), ("NaN", 0), ("soon", 0), ("1e99", u32::MAX)]) {
        assert_eq!(suite("s", &format!("<testcase time='{time}'/>"))[0].millis, millis, "{time}");
    }
}

#[test]
fn message_is_found_where_the_runner_puts_it() {
    for (body, message, line) in [
        ("<failure message='no'>def a():\nE   assert 1 &lt; 0\n\na.py:4: Error</failure>", "assert 1 < 0", 4),
        ("<failure message='Failed'>=== RUN   A\n    a_test.go:5: no\n</failure>", "a_test.go:5: no", 5),
        ("<failure><![CDATA[Error: <no>\n    at a (a.js:6:1)]]></failure>", "Error: <no>", 6),
        ("<failure message=''/><system-out>start\na.c:7: failed</system-out>", "a.c:7: failed", 7),
        ("<failure type='timeout' file='a.rs' line='8'/><system-out>start</system-out>", "timeout", 8),
    ] {
        let found = case(body);
        assert_eq!((found.message.as_str(), found.location.map(|(_, line)| line)), (message, Some(line)));
    }
}

#[test]
fn colours_and_control_characters_are_dropped() {
    let found = case("<failure message='\x1b[31ma\0&#27;[0m #x1B[1mb & c&#1;'>\x08d & e</failure>");
    assert_eq!((found.message.as_str(), found.details.as_str()), ("a b & c", "d & e"));
}

#[test]
fn long_failure_is_cut_and_keeps_its_end() {
    let found = case(&format!("<failure>{}E   {}</failure>", "source\n".repeat(20_000), "é".repeat(900)));
    assert!(found.message.starts_with('é') && found.message.chars().count() <= 600);
    assert!(found.details.contains('é') && found.details.lines().count() <= 30);
    assert!(
        case(&format!("<failure>{}</failure>", format!("{}\n", "€".repeat(99)).repeat(99))).details.len()
            <= 4096
    );
}

#[test]
fn byte_order_mark_decides_the_encoding() {
    let name = "é😀".repeat(100);
    let xml = format!("\u{feff}<testsuite>{}</testsuite>", format!("<testcase name='{name}'/>").repeat(99));
    let utf16 = |to_bytes: fn(u16) -> [u8; 2]| Vec::from_iter(xml.encode_utf16().flat_map(to_bytes));
    for bytes in [xml.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
        assert_eq!(read(bytes).0.iter().filter(|case| case.name == name).count(), 99);
    }
}

/// A report of two tests. The first has `word` as its name and as its failure.
fn declaring(encoding: &str, word: &[u8]) -> Vec<u8> {
    let start = format!("<?xml version='1.0' encoding=\"{encoding}\"?>\n<testsuite><testcase name='");
    let end = b"]]></failure></testcase><testcase name='next'/></testsuite>";
    [start.as_bytes(), word, b"'><failure><![CDATA[", word, end].concat()
}

#[test]
fn declared_encoding_is_followed() {
    for (encoding, bytes, word) in [
        // The second bytes of the last two letters are `\` and `]` in ASCII.
        ("Shift_JIS", &b"\x83\x65\x83\x58\x83\x67\x95\x5c\x83\x5d"[..], "テスト表ゾ"),
        ("windows-1251", b"\xf2\xe5\xf1\xf2", "тест"),
        ("iso-8859-1", b"caf\xe9", "café"),
        ("latin-1", b"caf\xe9", "café"),
        ("cp932", b"\x83\x65", "テ"),
        ("GBK", b"\xb2\xe2\xca\xd4", "测试"),
        ("ISO-2022-JP", b"\x1b$B%F%9%H\x1b(B", "テスト"),
        ("US-ASCII", "café".as_bytes(), "café"),
        ("utf-16", "café".as_bytes(), "café"),
    ] {
        let report = declaring(encoding, bytes);
        let (cases, result) = read(&report);
        assert_eq!(result, Ok(()), "{encoding}");
        assert_eq!((cases[0].name.as_str(), cases[0].message.as_str()), (word, word), "{encoding}");
        assert!(has_suite(&report), "{encoding}");
    }
}

#[test]
fn declared_utf16_needs_no_mark_and_a_mark_overrides_the_declaration() {
    let text = |encoding| String::from_utf8(declaring(encoding, "тест".as_bytes())).unwrap();
    for report in [
        text("UTF-16LE").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        text("UTF-16BE").encode_utf16().flat_map(u16::to_be_bytes).collect(),
        format!("\u{feff}{}", text("UTF-8")).encode_utf16().flat_map(u16::to_be_bytes).collect(),
        format!("\u{feff}{}", text("windows-1251")).into_bytes(),
    ] {
        let (cases, result) = read(&report);
        assert_eq!((cases[0].name.as_str(), result), ("тест", Ok(())));
        assert!(has_suite(&report[..report.len() - 9]));
    }
    assert!(!has_suite(b"<?xml version='1.0'?><project/>"));
}

#[test]
fn unreadable_letters_are_reported_and_lose_no_test() {
    for (report, cause) in [
        (declaring("UTF-8", b"caf\xe9"), "expected UTF-8, but found invalid bytes"),
        (declaring("US-ASCII", b"caf\xe9"), "expected UTF-8, but found invalid bytes"),
        (declaring("Shift_JIS", b"caf\xff"), "expected Shift_JIS, but found invalid bytes"),
        (declaring("IBM437", b"caf\x82"), "the encoding \"IBM437\" is not supported"),
        (declaring("ISO-2022-KR", b"caf\xe9"), "the encoding \"ISO-2022-KR\" is not supported"),
    ] {
        let (cases, result) = read(&report);
        let error = result.unwrap_err().to_string();
        assert!(error.starts_with(cause), "{error}");
        assert_eq!(statuses(&cases), [Failed, Passed], "{cause}");
        assert_eq!(cases[0].name, "caf\u{fffd}", "{cause}");
        assert!(has_suite(&report), "{cause}");
    }
}

#[test]
fn secret_in_utf8_is_masked_although_another_encoding_is_declared() {
    let report = declaring("ISO-8859-1", "pässword".as_bytes());
    let mut names = Vec::new();
    read_junit(&report[..], &|text| text.replace("pässword", "***"), |case| names.push(case.name)).unwrap();
    assert_eq!(names, ["***", "next"]);
}

#[test]
fn invalid_byte_before_a_bracket_deletes_no_text() {
    let (cases, _) = read(declaring("UTF-8", b"caf\xe9[a]"));
    assert_eq!(cases[0].name, "caf\u{fffd}[a]");
}

#[test]
fn secret_in_a_declared_encoding_is_masked() {
    let report = declaring("windows-1251", b"\xf2\xe5\xf1\xf2");
    let mut names = Vec::new();
    read_junit(&report[..], &|text| text.replace("тест", "***"), |case| names.push(case.name)).unwrap();
    assert_eq!(names, ["***", "next"]);
}

#[test]
fn declared_entities_are_not_expanded() {
    let (cases, result) = read(
        "<!DOCTYPE a [<!ENTITY b 'text'>]><testsuite><testcase name='&b;'><error>&b;</error></testcase></testsuite>",
    );
    assert_eq!((cases[0].name.as_str(), cases[0].message.as_str(), result), ("&b;", "&b;", Ok(())));
}

#[test]
fn other_documents_are_refused() {
    assert_eq!(read("<?xml version='1.0'?><project><testsuite/></project>").1, Err(ReportError::NotJunit));
    for xml in ["", "text", "<testsuite></a>", "<testsuite><a", &"<testsuite>".repeat(1000)] {
        assert!(matches!(read(xml).1, Err(ReportError::Damaged(_))), "{xml}");
    }
}

#[test]
fn truncated_report_gives_the_tests_before_the_cut() {
    let (cases, result) = read("<testsuite><testcase name='a'/><testcase name='b'>");
    assert_eq!(statuses(&cases), [Passed]);
    assert_eq!(result.unwrap_err().to_string(), "damaged at byte 50: it ends inside an element");
}

#[test]
fn no_cut_leaves_a_part_of_a_secret() {
    for padding in 0..16 {
        let line = format!("{}{}", "x".repeat(padding), "top &amp; secret ".repeat(60));
        let text = format!("{line}\n").repeat(200);
        let xml = format!(
            r#"<testsuite name="{line}"><testcase name="{line}"><failure message="{text}">{text}</failure></testcase></testsuite>"#
        );
        let mut shown = String::new();
        let mask = |text: &str| text.replace("top & secret", "***");
        read_junit(xml.as_bytes(), &mask, |case| {
            shown = format!("{} {} {}", case.name, case.message, case.details)
        })
        .unwrap();
        assert!(shown.contains("***") && !shown.contains(['t', '&']), "{shown}");
    }
}

#[test]
fn failure_of_an_unfinished_node_test_does_not_count() {
    assert_eq!(case("<skipped type='todo'/><failure/>").status, Skipped);
    assert_eq!(case("<skipped/><failure/>").status, Failed);
}
