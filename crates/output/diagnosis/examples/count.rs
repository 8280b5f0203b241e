//! Prints how many tests each given JUnit report has, and how long it took to read. `--list` also prints the tests.

use std::fs::File;
use std::io::{self, BufReader};
use std::time::Instant;

use diagnosis::{TestStatus, read_junit};

fn main() -> io::Result<()> {
    let lists = std::env::args().any(|argument| argument == "--list");
    for path in std::env::args().skip(1).filter(|argument| argument != "--list") {
        let start = Instant::now();
        let mut passed = 0;
        let mut failed = 0;
        let mut skipped = 0;
        let mut flaky = 0;
        let result = read_junit(BufReader::new(File::open(&path)?), &str::to_owned, |case| {
            match case.status {
                TestStatus::Passed => passed += 1,
                TestStatus::Failed => failed += 1,
                TestStatus::Skipped => skipped += 1,
                TestStatus::Flaky => flaky += 1,
            }
            if lists {
                println!("  {:?} {} {:?} {:?}", case.status, case.name, case.location, case.message);
            }
        });
        let error = result.err().map(|error| format!(", {error}")).unwrap_or_default();
        let time = start.elapsed();
        println!(
            "{path}: {passed} passed, {failed} failed, {skipped} skipped, {flaky} flaky in {time:.1?}{error}"
        );
    }
    Ok(())
}
