//! Scores the readers on the logs of real tools. Run it with `--nocapture` to see the figures.

use std::fs;
use std::path::{Path, PathBuf};

use diagnosis::{Comparison, FailedTest, Ranking, TestReader, UsualOutput};
use serde_json::Value;

fn lines(log: &[u8]) -> impl Iterator<Item = (u64, &[u8])> {
    (1..).zip(log.trim_ascii_end().split(|byte| *byte == b'\n'))
}

/// Returns the marked line, or 0, and the failed tests, as the API computes them for a step that has never succeeded.
fn diagnose(log: &[u8]) -> (u64, Vec<FailedTest>) {
    let lines = || lines(log);
    let mut ranking = Ranking::default();
    lines().for_each(|(number, line)| ranking.push(number, line));
    let Some(best) = ranking.best() else { return (0, Vec::new()) };
    let mut reader = TestReader::default();
    for (number, line) in lines().filter(|(number, _)| number + TestReader::LINES_BEFORE >= best) {
        reader.push(number, line);
        if number >= best && !reader.has_result_line() {
            break;
        }
    }
    let tests = reader.finish().tests;
    (tests.first().map_or(best, |test| test.log_line), tests)
}

/// The same for a step that has printed `green` when it succeeded.
fn compare(log: &[u8], green: &[u8]) -> u64 {
    let mut usual = UsualOutput::default();
    lines(green).for_each(|(_, line)| usual.push(line));
    let mut comparison = Comparison::new(usual);
    lines(log).for_each(|(number, line)| comparison.push(number, line));
    diagnose(log).1.first().map(|test| test.log_line).or(comparison.best()).unwrap_or(0)
}

/// Returns for each criterion whether the log meets it, or `None` if its label says nothing about it.
fn judge(label: &Value, shown: u64, tests: &[FailedTest]) -> [(&'static str, Option<bool>); 4] {
    let list = |key: &str| label[key].as_array().expect("a label has its lists");
    let is_cause = |range: &Value| (range[0].as_u64()..=range[1].as_u64()).contains(&Some(shown));
    // A label has only a part of a name, so one may stand for several cases of a test.
    let names = Vec::from_iter(list("failed_tests").iter().filter_map(Value::as_str));
    let has_names = names.iter().all(|name| tests.iter().any(|test| test.name.contains(name)))
        && tests.iter().all(|test| names.iter().any(|name| test.name.contains(name)));
    let of_test = |key: &str| label[key].as_str().filter(|_| !names.is_empty());
    let location = tests.first().and_then(|test| test.location.as_ref());
    let is_at = |file| {
        location.is_some_and(|(path, line)| {
            path.ends_with(file) && label["line"].as_u64() == Some((*line).into())
        })
    };
    let says = |message| tests.first().is_some_and(|test| test.message.contains(message));
    [
        ("first line", Some(list("cause_lines").iter().any(is_cause))),
        ("names", Some(has_names)),
        ("file and line", of_test("file").map(is_at)),
        ("message", of_test("message").map(says)),
    ]
}

fn logs_in(folder: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/logs").join(folder));
    let mut paths = Vec::from_iter(entries.expect("the folder exists").flatten().map(|entry| entry.path()));
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    paths.sort();
    paths
}

fn label_of(log: &Path) -> Value {
    let label = fs::read(log.with_extension("json")).expect("each log has a label");
    serde_json::from_slice(&label).expect("a label is JSON")
}

/// Returns the percentages of logs whose cause is marked: with the output of the last success, and without it.
fn score_with_green_logs(folder: &str) -> [usize; 2] {
    let paths = logs_in(folder);
    [true, false].map(|uses_green| {
        let mut right = 0;
        let mut unmarked = 0;
        for path in &paths {
            let [log, green] = ["log", "green"]
                .map(|kind| fs::read(path.with_extension(kind)).expect("both logs are readable"));
            let shown = if uses_green { compare(&log, &green) } else { diagnose(&log).0 };
            let [(_, is_cause), ..] = judge(&label_of(path), shown, &[]);
            right += usize::from(is_cause == Some(true));
            unmarked += usize::from(shown == 0);
            if is_cause != Some(true) {
                println!(
                    "{folder}/{}: green {uses_green}: line {shown}",
                    path.file_name().unwrap_or_default().display()
                );
            }
        }
        println!("{folder}: green {uses_green}: {right} of {} are right, {unmarked} unmarked", paths.len());
        right * 100 / paths.len()
    })
}

#[test]
fn cause_is_marked_in_the_logs_of_other_tools() {
    let [with_green, without] = score_with_green_logs("other-tools");
    assert!(with_green >= 95 && without >= 80, "{with_green} % and {without} %");
}

#[test]
fn cause_is_marked_in_logs_that_no_rule_was_tuned_on() {
    let [with_green, without] = score_with_green_logs("untuned");
    assert!(with_green >= 90 && without >= 85, "{with_green} % and {without} %");
}

#[test]
fn nothing_is_marked_if_no_line_stands_out() {
    let log = b"error: tolerated\nchecked a\nmake: *** [all] Error 1";
    assert_eq!(compare(log, b"error: tolerated\nchecked a\nchecked b"), 0);
    assert_eq!(diagnose(b"checked a\nmake: *** [all] Error 1").0, 0);
}

fn assert_first_lines_are_causes(folder: &str) {
    let mut scores = [("", 0, 0); 4];
    for path in logs_in(folder) {
        let label = label_of(&path);
        let (shown, tests) = diagnose(&fs::read(&path).expect("the log is readable"));
        for (score, (criterion, is_met)) in scores.iter_mut().zip(judge(&label, shown, &tests)) {
            *score =
                (criterion, score.1 + u32::from(is_met == Some(true)), score.2 + u32::from(is_met.is_some()));
            if is_met == Some(false) {
                let found =
                    Vec::from_iter(tests.iter().map(|test| (&test.name, &test.location, &test.message)));
                let name = path.file_name().unwrap_or_default().display();
                println!("{folder}/{name}: wrong {criterion}: line {shown}, {found:?}");
            }
        }
    }
    for (criterion, right, all) in scores {
        println!("{folder}: {criterion}: {right} of {all}");
    }
    let (_, right, all) = scores[0];
    assert!(all > 0 && right * 100 >= all * 95, "the first line is the cause in {right} of {all} logs");
}

#[test]
fn first_line_is_the_cause_in_the_logs_for_tuning() {
    assert_first_lines_are_causes("tune");
}

#[test]
fn first_line_is_the_cause_in_the_logs_that_were_held_out() {
    assert_first_lines_are_causes("held-out");
}

/// Returns the line that is shown first, and the names of the failed tests.
fn summary(log: &str) -> (u64, Vec<String>) {
    let (shown, tests) = diagnose(log.as_bytes());
    (shown, tests.into_iter().map(|test| test.name).collect())
}

#[test]
fn tests_are_found_in_formats_that_the_logs_lack() {
    let surefire = "[ERROR] a.B.c -- Time elapsed: 0.1 s <<< FAILURE!\nAssertionError: \n\nexpected: 1\n\tat a.B.c(B.java:3)";
    let testify = "--- FAIL: TestA (0.00s)\n    a_test.go:3: \n        \tError Trace:\ta_test.go:3\n        \tError:  no";
    let race =
        "==================\nWARNING: DATA RACE\n--- FAIL: TestA (0.00s)\n    testing.go:1: race detected";
    for (log, line, name) in [
        (surefire, 2, "a.B.c"),
        (testify, 4, "TestA"),
        (race, 2, "TestA"),
        ("=== FAIL: app TestA (0.00s)\n    a_test.go:3: no\n\nDONE 1 tests", 2, "TestA"),
        ("[ RUN      ] A.B\na.cc:3: Failure\n[  FAILED  ] A.B (0 ms)\n[  FAILED  ] A.B", 2, "A.B"),
        ("A > b() FAILED\n    no\nA > c() FAILED\n    no\nA > b() PASSED", 4, "A > c()"),
        ("[a] x\n[b] --- FAIL: TestA (0.00s)\n[a] Error: noise\n[b]     a_test.go:3: no", 4, "TestA"),
        (" FAIL  |web| a.test.js > b\nError: no", 2, "|web| a.test.js > b"),
    ] {
        assert_eq!(summary(log), (line, vec![name.to_owned()]), "{log}");
    }
    assert_eq!(diagnose(surefire.as_bytes()).1[0].location, Some(("B.java".to_owned(), 3)));
}

#[test]
fn cause_without_a_verdict_outranks_the_noise_around_it() {
    for cause in [
        "panic: boom\nFAIL\tapp\t0.1s\nerror: expected\nok  \tlib\t0.1s\nFAIL",
        "  3:5  error  'a' is not defined  no-undef\nnpm error code 1",
        "a.py:3:1: F401 'os' imported but unused\nmake: *** [lint] Error 1",
        "cp: cannot stat 'a': No such file or directory\nmake: *** [all] Error 1",
    ] {
        assert_eq!(summary(&format!("error: tolerated\n\n\n\n\n{cause}")), (6, Vec::new()), "{cause}");
    }
}

#[test]
fn printed_line_in_the_form_of_unittest_is_no_verdict() {
    let log = "ERROR: expected (net.down)\nERROR: check (a.B.check)\nERROR: test_a (a.B)";
    assert_eq!(summary(log).1, ["check (a.B.check)", "test_a (a.B)"]);
}

#[test]
fn no_mix_of_the_marks_that_the_rules_look_for_makes_a_reader_panic() {
    let parts = [
        "[", "]", "#", "12", ":", " ", "\t", "\r", "\x0c", "|", "é", "✖", "-->", "--- ", "+++", "npm",
        "error", "00:00:00", "a.c", "\x1b[", "\n", "FAIL", " at ", " line ", ".",
    ];
    let mut seed = 1_u64;
    for _ in 0..2000 {
        let log = String::from_iter((0..40).map(|_| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            parts[(seed >> 33) as usize % parts.len()]
        }));
        assert!(compare(log.as_bytes(), b"error") <= lines(log.as_bytes()).count() as u64, "{log:?}");
    }
}
