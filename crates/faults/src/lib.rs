//! Fault injection for tests/chaos. It exists only with the feature `test-faults`, which the tests of `node`
//! turn on. No released binary has it. Without the feature, nothing of it remains in the compiled code.
//!
//! With the feature, a process reads the variable `TROUPE_TEST_FAULT`: faults separated by commas, or `@` and
//! the name of a file with such a list. The file is read again at each point, so a test can change the faults
//! while the process runs.
//!
//! - `panic:POINT[:TIMES]`: panic at that point, this many times or always.
//! - `abort:POINT`: end the process there, as `kill -9` does.
//! - `stall:POINT:MILLIS`: block there for that time.
//! - `bug:NAME`: a bug that the chaos suite must find, or that a cluster must survive.

use std::hint::black_box;
use std::time::Duration;

/// A place in the code where a fault can be injected.
#[cfg_attr(not(feature = "test-faults"), allow(dead_code))]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Point {
    /// The loops of actors.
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
    /// The start of an attempt's runner.
    Life,
    /// Stages of an attempt. Its directories exist.
    Prepared,
    /// Its image is present.
    Pulled,
    /// Its start is in the state.
    Accepted,
    /// Its container is created but not started.
    Created,
    Started,
    Exited,
    /// Its result is on disk.
    Kept,
    /// Its result is in the state.
    Reported,
    /// Only its result and its log are left.
    Cleaned,
}

/// A bug that can be switched on.
#[cfg_attr(not(feature = "test-faults"), allow(dead_code))]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// The state accepts every report about the job's current attempt, whichever attempt sent it.
    NoFenceCheck,
    /// The node assumes that its lease lasts longer than it does.
    LeaseTooLong,
    /// Containers are named after the job, and an existing container of that name is adopted as the attempt's
    /// own.
    AdoptByName,
    /// The end of an attempt is reported twice, and the state accepts both reports.
    DoubleReport,
    /// The reaper also removes what is in use, and does not wait before it does.
    ReapTheLiving,
    /// The expansion of a delivery allocates without end.
    ExhaustMemory,
    /// The decision of a job recurses without end.
    OverflowStack,
    /// The state stores variables without their values, so it differs from that of nodes without this bug.
    DivergingState,
}

/// Switches on the bugs in the state machine. Call this before it applies anything.
pub fn plant() {
    #[cfg(feature = "test-faults")]
    domain::plant_bugs(is(Bug::NoFenceCheck), is(Bug::DoubleReport));
    #[cfg(feature = "test-faults")]
    domain::plant_divergence(is(Bug::DivergingState));
}

/// The lease as the node counts it.
pub fn lease(left: Duration) -> Duration {
    if is(Bug::LeaseTooLong) { left * 20 } else { left }
}

/// With [`Bug::ExhaustMemory`], allocates until the process ends.
pub fn exhaust_memory() {
    if is(Bug::ExhaustMemory) {
        // If no limit ends the process, a test must fail without harm to its machine.
        let blocks: Vec<_> = (0..128).map(|_| vec![1_u8; 16 << 20]).collect();
        black_box(blocks);
    }
}

/// With [`Bug::OverflowStack`], recurses until the process ends.
pub fn overflow_stack() {
    fn recurse(depth: u64) -> u64 {
        if black_box(true) { black_box(recurse(depth + 1)) + 1 } else { depth }
    }
    if is(Bug::OverflowStack) {
        black_box(recurse(0));
    }
}

#[cfg(not(feature = "test-faults"))]
pub use none::{at, is, near};
#[cfg(feature = "test-faults")]
pub use planted::{at, is, near};

#[cfg(not(feature = "test-faults"))]
mod none {
    use std::convert::Infallible;
    use std::future::{Pending, Ready, pending, ready};

    use super::{Bug, Point};

    pub const fn is(_: Bug) -> bool {
        false
    }

    pub fn at(_: Point) -> Ready<()> {
        ready(())
    }

    pub fn near(_: Point) -> Pending<Infallible> {
        pending()
    }
}

// Compiled in every test build, so that the parser is tested.
#[cfg(any(test, feature = "test-faults"))]
#[cfg_attr(not(feature = "test-faults"), allow(dead_code))]
mod planted {
    use std::collections::HashMap;
    use std::convert::Infallible;
    use std::io;
    use std::sync::{Mutex, OnceLock, PoisonError};
    use std::time::Duration;

    use tokio::runtime::Handle;

    use super::{Bug, Point};

    const VARIABLE: &str = "TROUPE_TEST_FAULT";
    /// Interval at which a waiting actor checks for faults.
    const POLL_INTERVAL: Duration = Duration::from_millis(50);

    const POINTS: [(&str, Point); 24] = [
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

    /// Parses faults. An invalid one is an error, because a test that injects nothing proves nothing.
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

    /// The present list of faults.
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

    pub fn is(bug: Bug) -> bool {
        find_fault(|_, fault| (fault == Fault::Bug(bug)).then_some(())).is_some()
    }

    /// Carries out the fault at this point. Returns how long to block.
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

    /// Counts an injected fault. Returns the count including this one.
    fn count(word: &str) -> u32 {
        static COUNTS: OnceLock<Mutex<HashMap<String, u32>>> = OnceLock::new();
        let mut counts = COUNTS.get_or_init(Mutex::default).lock().unwrap_or_else(PoisonError::into_inner);
        let count = counts.entry(word.to_owned()).or_default();
        *count = count.saturating_add(1);
        *count
    }

    /// The caller reaches this point.
    pub async fn at(point: Point) {
        if let Some(time) = inject(point) {
            tokio::time::sleep(time).await;
        }
    }

    /// The caller waits at this point, next to its other events.
    pub async fn near(point: Point) -> Infallible {
        if std::env::var_os(VARIABLE).is_none() {
            return std::future::pending().await;
        }
        loop {
            if let Some(time) = inject(point) {
                // Block the whole task, so that everything it waits for stops, too.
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
