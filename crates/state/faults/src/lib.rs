//! Fault injection for tests/chaos. It is compiled only with the `test-faults` feature, which the tests of
//! `node` enable. Released binaries contain none of it.
//!
//! With the feature, a process reads the environment variable `TROUPE_TEST_FAULT`. Its value is a
//! comma-separated list of faults, or `@FILE` to read the list from a file. The file is read again at each
//! injection point, so a test can change the faults while the process runs.
//!
//! - `panic:POINT[:TIMES]`: panic at the point, `TIMES` times or always.
//! - `abort:POINT`: end the process at the point, as `kill -9` does.
//! - `stall:POINT:MILLIS`: block at the point for `MILLIS` milliseconds.
//! - `bug:NAME`: enable a bug that the chaos suite must find, or that a cluster must survive.

use std::hint::black_box;
use std::time::Duration;

/// A place in the code where a fault can be injected.
#[cfg_attr(not(feature = "test-faults"), allow(dead_code))]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Point {
    /// The variants from here to `Reaper` are the main loops of actors.
    Sessions,
    Bulk,
    Queue,
    Leases,
    Dispatcher,
    Scheduler,
    Expansions,
    Outbox,
    Retention,
    Decider,
    Timer,
    Heart,
    Runners,
    Reaper,
    /// Every supervised task.
    Tasks,
    /// The start of an attempt's runner.
    Life,
    /// The attempt's directories exist. This and the following variants are the stages of an attempt.
    Prepared,
    /// The attempt's image is present on the node.
    Pulled,
    /// The attempt's start is recorded in the replicated state.
    Accepted,
    /// The attempt's container is created but not started.
    Created,
    Started,
    Exited,
    /// The attempt's result is saved on the node's disk.
    Kept,
    /// The attempt's result is recorded in the replicated state.
    Reported,
    /// The attempt is cleaned up. Only its result and its log remain.
    Cleaned,
}

/// A deliberate bug that a test can enable with `bug:NAME`.
#[cfg_attr(not(feature = "test-faults"), allow(dead_code))]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// The state machine applies every report to the job's current attempt, even if an older attempt sent it.
    NoFenceCheck,
    /// The node assumes that its lease lasts longer than it does.
    LeaseTooLong,
    /// Containers are named after the job, and an existing container of that name is adopted as the attempt's
    /// own.
    AdoptByName,
    /// The end of an attempt is reported twice, and the state accepts both reports.
    DoubleReport,
    /// The reaper runs sooner than usual, and also removes resources that are still in use.
    ReapTheLiving,
    /// Expanding a delivery allocates memory until the process hits its limit.
    ExhaustMemory,
    /// Deciding a job recurses until the stack overflows.
    OverflowStack,
    /// The state machine drops the values of variables, so this node's state diverges from that of other
    /// nodes.
    DivergingState,
}

/// Enables the requested state machine bugs. Call this before the first log entry is applied.
pub fn enable_state_machine_bugs() {
    #[cfg(feature = "test-faults")]
    domain::plant_bugs(is_enabled(Bug::NoFenceCheck), is_enabled(Bug::DoubleReport));
    #[cfg(feature = "test-faults")]
    domain::plant_divergence(is_enabled(Bug::DivergingState));
}

/// Returns the remaining lease time unchanged, or 20 times as much with [`Bug::LeaseTooLong`].
pub fn perceived_lease(left: Duration) -> Duration {
    if is_enabled(Bug::LeaseTooLong) { left * 20 } else { left }
}

/// With [`Bug::ExhaustMemory`], allocates until the process ends.
pub fn exhaust_memory() {
    if is_enabled(Bug::ExhaustMemory) {
        // Stop at 2 GiB, so that the test fails without harming the machine if no memory limit applies.
        let blocks: Vec<_> = (0..128).map(|_| vec![1_u8; 16 << 20]).collect();
        black_box(blocks);
    }
}

/// If [`Bug::OverflowStack`] is enabled, recurses until the stack overflows.
pub fn overflow_stack() {
    fn recurse(depth: u64) -> u64 {
        if black_box(true) { black_box(recurse(depth + 1)) + 1 } else { depth }
    }
    if is_enabled(Bug::OverflowStack) {
        black_box(recurse(0));
    }
}

#[cfg(not(feature = "test-faults"))]
pub use none::{at, is_enabled, poll_faults_at};
#[cfg(feature = "test-faults")]
pub use planted::{at, is_enabled, poll_faults_at};

#[cfg(not(feature = "test-faults"))]
mod none {
    use std::convert::Infallible;
    use std::future::{Pending, Ready, pending, ready};

    use super::{Bug, Point};

    pub const fn is_enabled(_: Bug) -> bool {
        false
    }

    pub fn at(_: Point) -> Ready<()> {
        ready(())
    }

    pub fn poll_faults_at(_: Point) -> Pending<Infallible> {
        pending()
    }
}

// Compiled in every test build, so that the parser is tested.
#[cfg(any(test, feature = "test-faults"))]
#[cfg_attr(not(feature = "test-faults"), allow(dead_code))]
mod planted {
    use parking_lot::Mutex;
    use std::collections::HashMap;
    use std::convert::Infallible;
    use std::io;
    use std::sync::OnceLock;
    use std::time::Duration;

    use tokio::runtime::Handle;

    use super::{Bug, Point};

    const VARIABLE: &str = "TROUPE_TEST_FAULT";
    /// How often an idle actor checks for injected faults.
    const POLL_INTERVAL: Duration = Duration::from_millis(50);

    const POINTS: [(&str, Point); 25] = [
        ("sessions", Point::Sessions),
        ("bulk", Point::Bulk),
        ("queue", Point::Queue),
        ("leases", Point::Leases),
        ("dispatcher", Point::Dispatcher),
        ("scheduler", Point::Scheduler),
        ("expansions", Point::Expansions),
        ("outbox", Point::Outbox),
        ("retention", Point::Retention),
        ("decider", Point::Decider),
        ("timer", Point::Timer),
        ("heart", Point::Heart),
        ("runners", Point::Runners),
        ("reaper", Point::Reaper),
        ("tasks", Point::Tasks),
        ("life", Point::Life),
        ("prepared", Point::Prepared),
        ("pulled", Point::Pulled),
        ("accepted", Point::Accepted),
        ("created", Point::Created),
        ("started", Point::Started),
        ("exited", Point::Exited),
        ("kept", Point::Kept),
        ("reported", Point::Reported),
        ("cleaned", Point::Cleaned),
    ];

    const BUGS: [(&str, Bug); 8] = [
        ("no-fence-check", Bug::NoFenceCheck),
        ("lease-too-long", Bug::LeaseTooLong),
        ("adopt-by-name", Bug::AdoptByName),
        ("double-report", Bug::DoubleReport),
        ("reap-the-living", Bug::ReapTheLiving),
        ("exhaust-memory", Bug::ExhaustMemory),
        ("overflow-stack", Bug::OverflowStack),
        ("diverging-state", Bug::DivergingState),
    ];

    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub enum Fault {
        Panic(Point, u32),
        Abort(Point),
        Stall(Point, Duration),
        Bug(Bug),
    }

    /// Parses a comma-separated list of faults. Rejects unknown faults, so that a typo cannot make a test
    /// pass without injecting anything.
    pub fn parse(text: &str) -> Result<Vec<(&str, Fault)>, String> {
        let words = text.split(',').map(str::trim).filter(|word| !word.is_empty());
        words
            .map(|word| Ok((word, parse_fault(word).ok_or_else(|| format!("no such fault: {word}"))?)))
            .collect()
    }

    fn parse_fault(word: &str) -> Option<Fault> {
        let point = |name| POINTS.iter().find(|(known, _)| *known == name).map(|(_, point)| *point);
        let parts: Vec<_> = word.split(':').collect();
        Some(match parts[..] {
            ["panic", at] => Fault::Panic(point(at)?, u32::MAX),
            ["panic", at, times] => Fault::Panic(point(at)?, times.parse().ok()?),
            ["abort", at] => Fault::Abort(point(at)?),
            ["stall", at, millis] => Fault::Stall(point(at)?, Duration::from_millis(millis.parse().ok()?)),
            ["bug", name] => Fault::Bug(BUGS.iter().find(|(known, _)| *known == name)?.1),
            _ => return None,
        })
    }

    fn variable() -> &'static str {
        static TEXT: OnceLock<String> = OnceLock::new();
        TEXT.get_or_init(|| std::env::var(VARIABLE).unwrap_or_default())
    }

    /// Returns the fault list from the environment variable, or from the file that the variable names.
    fn text() -> String {
        let Some(path) = variable().strip_prefix('@') else { return variable().to_owned() };
        match std::fs::read_to_string(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            read => read.unwrap_or_else(|error| abort_with(&format!("{path}: {error}"))),
        }
    }

    fn find_fault<T>(look: impl Fn(&str, Fault) -> Option<T>) -> Option<T> {
        let text = text();
        let faults = parse(&text).unwrap_or_else(|why| abort_with(&why));
        faults.into_iter().find_map(|(word, fault)| look(word, fault))
    }

    fn abort_with(why: &str) -> ! {
        eprintln!("{VARIABLE}: {why}");
        std::process::abort()
    }

    pub fn is_enabled(bug: Bug) -> bool {
        find_fault(|_, fault| (fault == Fault::Bug(bug)).then_some(())).is_some()
    }

    /// Panics or aborts if such a fault is set for this point. For a stall, returns how long to block.
    fn inject(here: Point) -> Option<Duration> {
        find_fault(|word, fault| match fault {
            Fault::Panic(point, times) if point == here && count(word) <= times => {
                panic!("the test wants it: {word}")
            }
            Fault::Abort(point) if point == here => {
                eprintln!("the test wants it: {word}");
                std::process::abort()
            }
            Fault::Stall(point, time) if point == here => Some(time),
            _ => None,
        })
    }

    /// Increments and returns the number of times that this fault was triggered.
    fn count(word: &str) -> u32 {
        static COUNTS: OnceLock<Mutex<HashMap<String, u32>>> = OnceLock::new();
        let mut counts = COUNTS.get_or_init(Mutex::default).lock();
        let count = counts.entry(word.to_owned()).or_default();
        *count = count.saturating_add(1);
        *count
    }

    /// Injects the fault that is set for `point`, if any.
    pub async fn at(point: Point) {
        if let Some(time) = inject(point) {
            tokio::time::sleep(time).await;
        }
    }

    /// Polls for faults at `point` and never returns. Meant as one branch of an actor's `select!`.
    pub async fn poll_faults_at(point: Point) -> Infallible {
        if std::env::var_os(VARIABLE).is_none() {
            return std::future::pending().await;
        }
        loop {
            if let Some(time) = inject(point) {
                // Block the whole task, so that the actor's other `select!` branches stall too.
                let still = || Handle::current().block_on(tokio::time::sleep(time));
                tokio::task::block_in_place(still);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::planted::{Fault, parse};
    use super::{Bug, Point};

    #[test]
    fn valid_faults_are_parsed_and_invalid_ones_are_refused() {
        let read = |text| parse(text).map(|faults| faults.into_iter().map(|(_, fault)| fault).collect());
        assert_eq!(read(""), Ok(vec![]));
        let wanted = vec![
            Fault::Panic(Point::Heart, u32::MAX),
            Fault::Panic(Point::Life, 2),
            Fault::Abort(Point::Created),
            Fault::Stall(Point::Kept, Duration::from_millis(20)),
            Fault::Bug(Bug::AdoptByName),
        ];
        let text = "panic:heart,panic:life:2, abort:created ,stall:kept:20,bug:adopt-by-name\n";
        assert_eq!(read(text), Ok(wanted));
        for bad in ["panic", "panic:nowhere", "panic:heart:x", "abort:heart:1", "stall:heart", "bug:none"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
