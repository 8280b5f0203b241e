//! Reads a job's `x-troupe`: settings that GitHub's language does not have.
//!
//! Must not depend on how the planner uses priorities or how artifacts are collected (actors).

use std::collections::BTreeMap;
use std::sync::Arc;

use domain::{Requirements, Resources, Retry, check_word, limits};
use globset::GlobBuilder;

use super::fields::{Fields, boolean, number, text, texts};
use super::placement::Placement;
use crate::complaints::Complaints;
use crate::diagnostic::{At, cut};
use crate::yaml::Node;

/// Default for `retry.attempts`.
const ATTEMPTS: u16 = 3;
/// Patterns per job.
const MAX_PATTERNS: usize = 64;
const MAX_PATTERN_BYTES: usize = 1024;
/// Thousandths of a CPU.
const CPU_MILLIS: std::ops::RangeInclusive<u32> = 100..=256_000;
/// Less than 16 MiB cannot run a shell. The maximum is 4 TiB.
const MEMORY_MIB: std::ops::RangeInclusive<u32> = 16..=4 * 1024 * 1024;
/// The maximum is 1 PiB.
const DISK_MIB: std::ops::RangeInclusive<u32> = 1..=1 << 30;
const KEYS: [&str; 9] =
    ["artifacts", "priority", "resources", "retry", "spread", "require", "prefer", "tolerate", "preemptible"];

/// The defaults apply to jobs without `x-troupe`.
#[derive(Debug)]
pub(crate) struct Extension {
    pub artifacts: Vec<String>,
    pub priority: i8,
    pub resources: Resources,
    /// The job names neither CPUs nor memory.
    pub is_unsized: bool,
    pub retry: Retry,
    pub spread: bool,
    /// Those that are the same for all jobs of a matrix. `placement` has the others.
    pub requirements: Requirements,
    pub placement: Placement,
}

impl Default for Extension {
    fn default() -> Self {
        Self {
            artifacts: Vec::new(),
            priority: 0,
            resources: Resources::DEFAULT,
            is_unsized: true,
            retry: Retry::of_losses(ATTEMPTS),
            spread: false,
            requirements: Requirements::default(),
            placement: Placement::default(),
        }
    }
}

pub(crate) fn extension(node: &Node, c: &mut Complaints) -> Extension {
    let mut read = Extension::default();
    let Some(mut fields) = Fields::of(node, "x-troupe", c) else { return read };
    if let Some(node) = fields.take("artifacts") {
        read.artifacts = artifacts(node, c);
    }
    if let Some(priority) =
        fields.take("priority").and_then(|node| number(node, "x-troupe.priority", -100, 100, c))
    {
        read.priority = priority;
    }
    if let Some(node) = fields.take("resources") {
        resources(node, c, &mut read);
    }
    if let Some(node) = fields.take("retry") {
        read.retry = retry(node, c);
    }
    if let Some(spread) = fields.take("spread").and_then(|node| boolean(node, "x-troupe.spread", c)) {
        read.spread = spread;
    }
    if let Some(node) = fields.take("preemptible") {
        read.requirements.preemptible = boolean(node, "x-troupe.preemptible", c).unwrap_or_default();
    }
    read.placement = Placement::read(&mut fields, c);
    fields.rest(&KEYS, c);
    read
}

/// Checks artifact patterns, for jobs of workflows and for single jobs. The error names the bad pattern and
/// what is allowed.
pub fn check_artifacts(patterns: &[String]) -> Result<(), String> {
    if patterns.len() > MAX_PATTERNS {
        return Err(format!("{} patterns, the limit is {MAX_PATTERNS}", patterns.len()));
    }
    patterns.iter().try_for_each(|pattern| match refused(pattern) {
        Some(why) => Err(format!("{:?}: {why}", cut(pattern))),
        None => Ok(()),
    })
}

fn artifacts(node: &Node, c: &mut Complaints) -> Vec<String> {
    let patterns = texts(node, "x-troupe.artifacts", c);
    if patterns.len() > MAX_PATTERNS {
        c.unsupported(
            node.at,
            format!("{} patterns in x-troupe.artifacts, the limit is {MAX_PATTERNS}", patterns.len()),
        );
        return Vec::new();
    }
    patterns.into_iter().filter_map(|(at, pattern)| artifact(pattern, at, c)).collect()
}

fn artifact(pattern: String, at: At, c: &mut Complaints) -> Option<String> {
    let Some(why) = refused(&pattern) else { return Some(pattern) };
    c.unsupported(at, format!("x-troupe.artifacts has {:?}: {why}", cut(&pattern)));
    None
}

/// Why a pattern is refused. It must be a glob that can match something in the workspace.
fn refused(pattern: &str) -> Option<String> {
    let below = pattern.trim_start_matches("./").trim_end_matches('/');
    // Percent-encoded dots and slashes count as such, because some readers decode them.
    let decoded = below.to_ascii_lowercase().replace("%2e", ".").replace("%2f", "/");
    // `globset` would take `!` as the first letter of a name.
    Some(if pattern.len() > MAX_PATTERN_BYTES {
        format!("at most {MAX_PATTERN_BYTES} bytes are allowed")
    } else if pattern.starts_with('/') {
        "expected a path or glob relative to the workspace".to_owned()
    } else if pattern.starts_with('!') {
        "exclude patterns (!) are not supported".to_owned()
    } else if pattern.contains(char::is_control) {
        "control characters are not allowed".to_owned()
    } else if decoded.split('/').any(|part| matches!(part, "" | "." | "..")) {
        "path segments must not be empty, . or ..; use ** for everything".to_owned()
    } else if let Err(error) = GlobBuilder::new(below).literal_separator(true).build() {
        format!("invalid glob: {}", error.kind())
    } else {
        return None;
    })
}

/// Without `on`, all outcomes are retried.
fn retry(node: &Node, c: &mut Complaints) -> Retry {
    let mut read = Retry { failed: true, timed_out: true, ..Retry::of_losses(ATTEMPTS) };
    let Some(mut fields) = Fields::of(node, "x-troupe.retry", c) else { return read };
    if let Some(node) = fields.take("attempts") {
        let attempts = number(node, "x-troupe.retry.attempts", 1, limits::MAX_ATTEMPTS, c);
        read.attempts = attempts.unwrap_or(read.attempts);
    }
    if let Some(node) = fields.take("backoff") {
        let expected = "a number of seconds or a duration such as 30s, 5m or 1h, at most 1h";
        let backoff = amount(node, "x-troupe.retry.backoff", expected, c, |text| {
            span(text).filter(|seconds| *seconds <= limits::MAX_BACKOFF_SECONDS)
        });
        read.backoff_seconds = backoff.unwrap_or(read.backoff_seconds);
    }
    if let Some(node) = fields.take("on") {
        (read.failed, read.timed_out, read.lost) = (false, false, false);
        for (at, outcome) in texts(node, "x-troupe.retry.on", c) {
            match outcome.as_str() {
                "failed" => read.failed = true,
                "timed_out" => read.timed_out = true,
                "lost" => read.lost = true,
                other => {
                    let found = cut(other);
                    let allowed = "failed, timed_out, lost";
                    c.unsupported(at, format!("x-troupe.retry.on has {found:?}. Allowed: {allowed}"));
                }
            }
        }
    }
    fields.rest(&["attempts", "backoff", "on"], c);
    read
}

fn resources(node: &Node, c: &mut Complaints, extension: &mut Extension) {
    let Extension { resources: read, is_unsized, requirements, .. } = extension;
    let Some(mut fields) = Fields::of(node, "x-troupe.resources", c) else { return };
    if let Some(node) = fields.take("cpus") {
        let expected = "a number from 0.1 to 256 with at most three decimals, such as 2 or 0.5";
        let wanted = amount(node, "x-troupe.resources.cpus", expected, c, |text| {
            millis(text).filter(|millis| CPU_MILLIS.contains(millis))
        });
        (read.cpu_millis, *is_unsized) = (wanted.unwrap_or(read.cpu_millis), false);
    }
    if let Some(node) = fields.take("memory") {
        let expected = "a whole number of MiB or a size such as 512Mi or 2Gi, from 16Mi to 4096Gi";
        let wanted = amount(node, "x-troupe.resources.memory", expected, c, |text| {
            mebibytes(text).filter(|mib| MEMORY_MIB.contains(mib))
        });
        (read.memory_mib, *is_unsized) = (wanted.unwrap_or(read.memory_mib), false);
    }
    if let Some(node) = fields.take("disk") {
        let expected = "a whole number of MiB or a size such as 512Mi or 20Gi, from 1Mi to 1048576Gi";
        let wanted = amount(node, "x-troupe.resources.disk", expected, c, |text| {
            mebibytes(text).filter(|mib| DISK_MIB.contains(mib))
        });
        requirements.disk_mib = wanted.unwrap_or_default();
    }
    if let Some(node) = fields.take("devices") {
        requirements.devices = devices(node, c);
    }
    fields.rest(&["cpus", "memory", "disk", "devices"], c);
}

fn devices(node: &Node, c: &mut Complaints) -> BTreeMap<Arc<str>, u16> {
    const OF: &str = "x-troupe.resources.devices";
    let mut read = BTreeMap::new();
    for (kind, count) in Fields::of(node, OF, c).map(Fields::all).unwrap_or_default() {
        if let Err(why) = check_word("kind of device", &kind.text) {
            c.unsupported(kind.at, format!("{OF} has an {why}"));
            continue;
        }
        let count = number(count, &format!("{OF}.{}", kind.text), 1, limits::MAX_DEVICES as u16, c);
        read.extend(count.map(|count| (kind.text.as_str().into(), count)));
    }
    if read.len() > limits::MAX_TRAITS {
        c.unsupported(node.at, format!("{} kinds in {OF}, the limit is {}", read.len(), limits::MAX_TRAITS));
    }
    read
}

fn amount(
    node: &Node,
    of: &str,
    expected: &str,
    c: &mut Complaints,
    parse: impl Fn(&str) -> Option<u32>,
) -> Option<u32> {
    let text = text(node, of, c)?;
    let amount = parse(&text);
    if amount.is_none() {
        c.unsupported(node.at, format!("{of} is {:?}, expected {expected}", cut(&text)));
    }
    amount
}

/// Parses a decimal number into exact thousandths.
fn millis(text: &str) -> Option<u32> {
    let (whole, decimals) = match text.split_once('.') {
        Some((whole, decimals)) => (whole, decimals),
        None => (text, "0"),
    };
    if !(1..=3).contains(&decimals.len()) {
        return None;
    }
    let scale = 10_u32.pow(3 - decimals.len() as u32);
    digits(whole)?.checked_mul(1000)?.checked_add(digits(decimals)? * scale)
}

/// Parses a duration into seconds.
fn span(text: &str) -> Option<u32> {
    let unit = [("s", 1), ("m", 60), ("h", 3600)].into_iter();
    let with_unit = unit.filter_map(|(unit, seconds)| Some((text.strip_suffix(unit)?, seconds))).next();
    let (number, seconds) = with_unit.unwrap_or((text, 1));
    digits(number)?.checked_mul(seconds)
}

/// Parses a size such as `512`, `512Mi` or `2Gi` into MiB.
#[must_use]
pub fn mebibytes(text: &str) -> Option<u32> {
    let (number, unit) = match (text.strip_suffix("Mi"), text.strip_suffix("Gi")) {
        (Some(number), _) => (number, 1),
        (_, Some(number)) => (number, 1024),
        _ => (text, 1),
    };
    digits(number)?.checked_mul(unit)
}

/// Digits only: no sign and no spaces.
fn digits(text: &str) -> Option<u32> {
    let all = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    all.then(|| text.parse().ok()).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_read_exactly() {
        for (text, wanted) in [
            ("2", Some(2000)),
            ("0.5", Some(500)),
            ("1.25", Some(1250)),
            ("0.001", Some(1)),
            ("256.0", Some(256_000)),
            ("4294967", Some(4_294_967_000)),
            ("4294968", None),
            ("99999999999", None),
            ("0.0001", None),
            ("1.", None),
            (".5", None),
            ("-1", None),
            ("+1", None),
            ("1e3", None),
            ("1,5", None),
            ("1.-5", None),
            ("٣", None),
            ("", None),
        ] {
            assert_eq!(millis(text), wanted, "{text:?}");
        }
        for (text, wanted) in [
            ("512", Some(512)),
            ("512Mi", Some(512)),
            ("2Gi", Some(2048)),
            ("4194304Gi", None),
            ("1.5Gi", None),
            ("2 Gi", None),
            ("2G", None),
            ("2GiB", None),
            ("MiGi", None),
            ("Gi", None),
            ("-1", None),
        ] {
            assert_eq!(mebibytes(text), wanted, "{text:?}");
        }
        for (text, wanted) in [
            ("30", Some(30)),
            ("30s", Some(30)),
            ("5m", Some(300)),
            ("1h", Some(3600)),
            ("1.5m", None),
            ("1 m", None),
            ("m", None),
            ("1d", None),
            ("-1s", None),
            ("2000000h", None),
        ] {
            assert_eq!(span(text), wanted, "{text:?}");
        }
    }
}
