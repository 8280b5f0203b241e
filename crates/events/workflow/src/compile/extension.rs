//! Parses a job's `x-troupe` key, which holds the settings that GitHub Actions does not have.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::{duration, size};
use domain::{Requirements, Resources, Retry, StepSpec, check_identifier, limits};
use globset::GlobBuilder;

use super::fields::{Fields, boolean, number, text, texts};
use super::network::NETWORK_KEY;
use super::placement::Placement;
use crate::diagnostic::{Position, excerpt};
use crate::diagnostic_list::Diagnostics;
use crate::yaml::Node;

/// Default for `retry.attempts`.
const DEFAULT_ATTEMPTS: u16 = 3;
/// Maximum number of artifact patterns per job.
const MAX_PATTERNS: usize = 64;
const MAX_PATTERN_BYTES: usize = 1024;
/// Allowed range of `resources.cpus`, in thousandths of a CPU.
const CPU_MILLIS: std::ops::RangeInclusive<u32> = 100..=256_000;
/// Allowed range of `resources.memory`: from 16 MiB, which a shell needs, to 4 TiB.
const MEMORY_MIB: std::ops::RangeInclusive<u32> = 16..=4 * 1024 * 1024;
/// Allowed range of `resources.disk`: up to 1 PiB.
const DISK_MIB: std::ops::RangeInclusive<u32> = 1..=1 << 30;
const KEYS: [&str; 13] = [
    "artifacts",
    "priority",
    "resources",
    "retry",
    "spread",
    "require",
    "prefer",
    "tolerate",
    "preemptible",
    "setup",
    "test-reports",
    "reproduce",
    NETWORK_KEY,
];

/// A job's parsed `x-troupe` settings. Jobs without that key get the `Default` value.
#[derive(Debug)]
pub(crate) struct Extension {
    pub artifacts: Vec<String>,
    pub priority: i8,
    pub resources: Resources,
    /// True if the job sets neither `cpus` nor `memory`.
    pub is_unsized: bool,
    pub retry: Retry,
    pub spread: bool,
    /// The node requirements that are the same for all jobs of a matrix. Requirements that may contain
    /// expressions are in `placement`.
    pub requirements: Requirements,
    pub placement: Placement,
    /// `false`, or the id or name of the last step of the set-up.
    pub setup: Option<(Position, String)>,
    pub test_reports: Option<Vec<String>>,
    pub reproduce: bool,
}

impl Default for Extension {
    fn default() -> Self {
        Self {
            artifacts: Vec::new(),
            priority: 0,
            resources: Resources::DEFAULT,
            is_unsized: true,
            retry: Retry::only_on_loss(DEFAULT_ATTEMPTS),
            spread: false,
            requirements: Requirements::default(),
            placement: Placement::default(),
            setup: None,
            test_reports: None,
            reproduce: false,
        }
    }
}

pub(crate) fn parse_extension(node: &Node, diags: &mut Diagnostics) -> Extension {
    let mut read = Extension::default();
    let Some(mut fields) = Fields::from_node(node, "x-troupe", diags) else { return read };
    if let Some(node) = fields.take("artifacts") {
        read.artifacts = parse_patterns(node, "x-troupe.artifacts", diags);
    }
    read.test_reports = fields.take("test-reports").map(|node| parse_test_reports(node, diags));
    if let Some(priority) =
        fields.take("priority").and_then(|node| number(node, "x-troupe.priority", -100, 100, diags))
    {
        read.priority = priority;
    }
    if let Some(node) = fields.take("resources") {
        parse_resources(node, diags, &mut read);
    }
    if let Some(node) = fields.take("retry") {
        read.retry = parse_retry(node, diags);
    }
    if let Some(spread) = fields.take("spread").and_then(|node| boolean(node, "x-troupe.spread", diags)) {
        read.spread = spread;
    }
    if let Some(node) = fields.take("preemptible") {
        read.requirements.preemptible = boolean(node, "x-troupe.preemptible", diags).unwrap_or_default();
    }
    read.reproduce = fields
        .take("reproduce")
        .and_then(|node| boolean(node, "x-troupe.reproduce", diags))
        .unwrap_or_default();
    read.setup = fields.take("setup").and_then(|node| Some((node.at, text(node, "x-troupe.setup", diags)?)));
    read.placement = Placement::read(&mut fields, diags);
    // The list is read together with the workflow's.
    fields.take(NETWORK_KEY);
    fields.refuse_remaining(&KEYS, diags);
    read
}

/// Resolves `x-troupe.setup` to a number of steps. `true` leaves the end of the set-up to be detected.
pub(crate) fn count_setup_steps(
    (at, last): &(Position, String),
    steps: &[StepSpec],
    diags: &mut Diagnostics,
) -> Option<u16> {
    if let Ok(is_on) = last.to_ascii_lowercase().parse::<bool>() {
        return (!is_on).then_some(0);
    }
    let with_id = steps.iter().position(|step| !step.id.is_empty() && step.id.eq_ignore_ascii_case(last));
    let found = with_id.or_else(|| steps.iter().position(|step| step.name == *last));
    if found.is_none() {
        let why = "expected false, or the id or name of the last step of the set-up";
        diags.unsupported(*at, format!("x-troupe.setup is {:?}, {why}", excerpt(last)));
    }
    found.map(|index| index as u16 + 1)
}

/// Why a job's list of artifacts is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ArtifactsError {
    #[error("{found} patterns, the limit is {MAX_PATTERNS}")]
    TooMany { found: usize },
    #[error("{pattern:?}: {error}")]
    Pattern { pattern: String, error: PathPatternError },
}

/// Why a pattern for files in the workspace is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PathPatternError {
    #[error("at most {MAX_PATTERN_BYTES} bytes are allowed")]
    TooLong,
    #[error("expected a path or glob relative to the workspace")]
    Absolute,
    #[error("exclude patterns (!) are not supported")]
    Exclusion,
    #[error("control characters are not allowed")]
    ControlCharacter,
    #[error("path segments must not be empty, . or ..; use ** for everything")]
    Segment,
    #[error("invalid glob: {0}")]
    Glob(globset::ErrorKind),
}

/// Validates the artifact patterns of a workflow job or an ad hoc job. The error names the invalid pattern
/// and says what is allowed.
pub fn check_artifacts(patterns: &[String]) -> Result<(), ArtifactsError> {
    if patterns.len() > MAX_PATTERNS {
        return Err(ArtifactsError::TooMany { found: patterns.len() });
    }
    patterns.iter().try_for_each(|pattern| match pattern_problem(pattern) {
        Some(error) => Err(ArtifactsError::Pattern { pattern: excerpt(pattern), error }),
        None => Ok(()),
    })
}

/// Like `x-troupe.setup`, it can be `false`.
fn parse_test_reports(node: &Node, diags: &mut Diagnostics) -> Vec<String> {
    let patterns = parse_patterns(node, "x-troupe.test-reports", diags);
    if matches!(&patterns[..], [only] if only.eq_ignore_ascii_case("false")) { Vec::new() } else { patterns }
}

fn parse_patterns(node: &Node, key_path: &str, diags: &mut Diagnostics) -> Vec<String> {
    let patterns = texts(node, key_path, diags);
    if patterns.len() > MAX_PATTERNS {
        diags.unsupported(
            node.at,
            format!("{} patterns in {key_path}, the limit is {MAX_PATTERNS}", patterns.len()),
        );
        return Vec::new();
    }
    let valid = |(at, pattern): (Position, String)| {
        let Some(why) = pattern_problem(&pattern) else { return Some(pattern) };
        diags.unsupported(at, format!("{key_path} has {:?}: {why}", excerpt(&pattern)));
        None
    };
    patterns.into_iter().filter_map(valid).collect()
}

/// Returns why an artifact pattern is invalid, if it is. A valid pattern is a glob within the workspace.
fn pattern_problem(pattern: &str) -> Option<PathPatternError> {
    let below = pattern.trim_start_matches("./").trim_end_matches('/');
    // Treat percent-encoded dots and slashes like plain ones, because some programs decode them.
    let decoded = below.to_ascii_lowercase().replace("%2e", ".").replace("%2f", "/");
    // A leading `!` is refused because `globset` would treat it as part of the file name.
    Some(if pattern.len() > MAX_PATTERN_BYTES {
        PathPatternError::TooLong
    } else if pattern.starts_with('/') {
        PathPatternError::Absolute
    } else if pattern.starts_with('!') {
        PathPatternError::Exclusion
    } else if pattern.contains(char::is_control) {
        PathPatternError::ControlCharacter
    } else if decoded.split('/').any(|part| matches!(part, "" | "." | "..")) {
        PathPatternError::Segment
    } else if let Err(error) = GlobBuilder::new(below).backslash_escape(true).literal_separator(true).build()
    {
        PathPatternError::Glob(error.kind().clone())
    } else {
        return None;
    })
}

/// Parses `x-troupe.retry`. If it has no `on` key, failed, timed-out and lost attempts are all retried.
fn parse_retry(node: &Node, diags: &mut Diagnostics) -> Retry {
    let mut read = Retry {
        failed: true,
        timed_out: true,
        is_explicit: true.into(),
        ..Retry::only_on_loss(DEFAULT_ATTEMPTS)
    };
    let Some(mut fields) = Fields::from_node(node, "x-troupe.retry", diags) else { return read };
    if let Some(node) = fields.take("attempts") {
        let attempts = number(node, "x-troupe.retry.attempts", 1, limits::MAX_ATTEMPTS, diags);
        read.attempts = attempts.unwrap_or(read.attempts);
    }
    if let Some(node) = fields.take("backoff") {
        let expected = "a number of seconds or a duration such as 30s, 5m or 1m30s, at most 1h";
        let backoff = parse_amount(node, "x-troupe.retry.backoff", expected, diags, |text| {
            duration::parse_seconds(text).ok().filter(|seconds| *seconds <= limits::MAX_BACKOFF_SECONDS)
        });
        read.backoff_seconds = backoff.unwrap_or(read.backoff_seconds);
    }
    if let Some(node) = fields.take("on") {
        read.failed = false;
        read.timed_out = false;
        read.lost = false;
        for (at, outcome) in texts(node, "x-troupe.retry.on", diags) {
            match outcome.as_str() {
                "failed" => read.failed = true,
                "timed_out" => read.timed_out = true,
                "lost" => read.lost = true,
                other => {
                    let found = excerpt(other);
                    let allowed = "failed, timed_out, lost";
                    diags.unsupported(at, format!("x-troupe.retry.on has {found:?}. Allowed: {allowed}"));
                }
            }
        }
    }
    fields.refuse_remaining(&["attempts", "backoff", "on"], diags);
    read
}

fn parse_resources(node: &Node, diags: &mut Diagnostics, extension: &mut Extension) {
    let Extension { resources: read, is_unsized, requirements, .. } = extension;
    let Some(mut fields) = Fields::from_node(node, "x-troupe.resources", diags) else { return };
    if let Some(node) = fields.take("cpus") {
        let expected = "a number from 0.1 to 256 with at most three decimals, such as 2 or 0.5";
        let wanted = parse_amount(node, "x-troupe.resources.cpus", expected, diags, |text| {
            parse_thousandths(text).filter(|millis| CPU_MILLIS.contains(millis))
        });
        read.cpu_millis = wanted.unwrap_or(read.cpu_millis);
        *is_unsized = false;
    }
    if let Some(node) = fields.take("memory") {
        let expected = "a whole number of MiB or a size such as 512Mi, 2Gi or 1.5g, from 16Mi to 4096Gi";
        let wanted = parse_amount(node, "x-troupe.resources.memory", expected, diags, |text| {
            parse_mebibytes(text).filter(|mib| MEMORY_MIB.contains(mib))
        });
        read.memory_mib = wanted.unwrap_or(read.memory_mib);
        *is_unsized = false;
    }
    if let Some(node) = fields.take("disk") {
        let expected = "a whole number of MiB or a size such as 512Mi, 20Gi or 1.5g, from 1Mi to 1048576Gi";
        let wanted = parse_amount(node, "x-troupe.resources.disk", expected, diags, |text| {
            parse_mebibytes(text).filter(|mib| DISK_MIB.contains(mib))
        });
        requirements.disk_mib = wanted.unwrap_or_default();
    }
    if let Some(node) = fields.take("devices") {
        requirements.devices = parse_devices(node, diags);
    }
    fields.refuse_remaining(&["cpus", "memory", "disk", "devices"], diags);
}

fn parse_devices(node: &Node, diags: &mut Diagnostics) -> BTreeMap<Arc<str>, u16> {
    const KEY_PATH: &str = "x-troupe.resources.devices";
    let mut read = BTreeMap::new();
    for (kind, count) in
        Fields::from_node(node, KEY_PATH, diags).map(Fields::into_entries).unwrap_or_default()
    {
        if let Err(why) = check_identifier("kind of device", &kind.text) {
            diags.unsupported(kind.at, format!("{KEY_PATH} has an {why}"));
            continue;
        }
        let count = number(count, &format!("{KEY_PATH}.{}", kind.text), 1, limits::MAX_DEVICES as u16, diags);
        read.extend(count.map(|count| (kind.text.as_str().into(), count)));
    }
    if read.len() > limits::MAX_NODE_PROPERTIES {
        diags.unsupported(
            node.at,
            format!("{} kinds in {KEY_PATH}, the limit is {}", read.len(), limits::MAX_NODE_PROPERTIES),
        );
    }
    read
}

fn parse_amount(
    node: &Node,
    key_path: &str,
    expected: &str,
    diags: &mut Diagnostics,
    parse: impl Fn(&str) -> Option<u32>,
) -> Option<u32> {
    let text = text(node, key_path, diags)?;
    let amount = parse(&text);
    if amount.is_none() {
        diags.unsupported(node.at, format!("{key_path} is {:?}, expected {expected}", excerpt(&text)));
    }
    amount
}

/// Parses a decimal number into exact thousandths.
fn parse_thousandths(text: &str) -> Option<u32> {
    let (whole, decimals) = match text.split_once('.') {
        Some((whole, decimals)) => (whole, decimals),
        None => (text, "0"),
    };
    if !(1..=3).contains(&decimals.len()) {
        return None;
    }
    let scale = 10_u32.pow(3 - decimals.len() as u32);
    parse_digits(whole)?.checked_mul(1000)?.checked_add(parse_digits(decimals)? * scale)
}

/// Parses an unsigned integer. Unlike `str::parse`, refuses a leading `+`.
fn parse_digits(text: &str) -> Option<u32> {
    let all = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    all.then(|| text.parse().ok()).flatten()
}

/// Parses a size such as `512`, `512Mi` or `1.5Gi` into MiB, rounded up.
#[must_use]
pub fn parse_mebibytes(text: &str) -> Option<u32> {
    // Refuse a fraction without a unit, such as `1.5`: the unit was probably forgotten.
    if text.contains('.') && !text.ends_with(char::is_alphabetic) {
        return None;
    }
    size::parse(text, size::MIB).ok()?.div_ceil(size::MIB).try_into().ok()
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
            assert_eq!(parse_thousandths(text), wanted, "{text:?}");
        }
        for (text, wanted) in [
            ("512", Some(512)),
            ("512Mi", Some(512)),
            ("2Gi", Some(2048)),
            ("4194304Gi", None),
            ("1.5Gi", Some(1536)),
            ("2 Gi", Some(2048)),
            ("2G", Some(2048)),
            ("2GiB", Some(2048)),
            ("MiGi", None),
            ("Gi", None),
            ("-1", None),
        ] {
            assert_eq!(parse_mebibytes(text), wanted, "{text:?}");
        }
        for (text, wanted) in [
            ("30", Some(30)),
            ("30s", Some(30)),
            ("5m", Some(300)),
            ("1h", Some(3600)),
            ("1h30m", Some(5400)),
            ("500ms", None),
            ("1.5m", Some(90)),
            ("1 m", Some(60)),
            ("m", None),
            ("1d", Some(86400)),
            ("-1s", None),
            ("2000000h", None),
        ] {
            assert_eq!(duration::parse_seconds::<u32>(text).ok(), wanted, "{text:?}");
        }
    }
}
