//! Parses the values of container options, in the notations that `docker create` accepts.

use std::net::IpAddr;
use std::time::Duration;

/// The shortest health check duration that the engine accepts.
const MIN_HEALTH_DURATION: Duration = Duration::from_millis(1);

/// The address in `--add-host` that stands for the machine of the engine.
pub(super) const HOST_GATEWAY: &str = "host-gateway";

/// Parses a duration in Go's notation: numbers with units, such as `1m30s`. `common::duration` would refuse
/// `.5s`, `1.s` and `0.0001h`, which Docker accepts.
pub(super) fn parse_go_duration(text: &str) -> Option<Duration> {
    if text == "0" {
        return Some(Duration::ZERO);
    }
    let mut rest = text;
    let mut seconds = 0.0;
    while !rest.is_empty() {
        let number = rest.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let unit = rest[number..].find(|c: char| c.is_ascii_digit()).map_or(rest.len(), |at| number + at);
        let each = match &rest[number..unit] {
            "ns" => 1e-9,
            "us" | "µs" => 1e-6,
            "ms" => 1e-3,
            "s" => 1.0,
            "m" => 60.0,
            "h" => 3600.0,
            _ => return None,
        };
        seconds += rest[..number].parse::<f64>().ok()? * each;
        rest = &rest[unit..];
    }
    let found = Duration::try_from_secs_f64(seconds).ok().filter(|_| !text.is_empty())?;
    (found.is_zero() || found >= MIN_HEALTH_DURATION && found <= Duration::from_secs(24 * 3600))
        .then_some(found)
}

/// Parses a size such as `64m`. Units are powers of 1024.
pub(super) fn parse_size(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.trim_end_matches(|c: char| c.is_ascii_alphabetic()).len());
    // Docker also accepts a sign and an exponent, as in `1e9`.
    let number: f64 = number.trim_end().parse().ok()?;
    common::size::parse(&format!("{number}{unit}"), 1)
        .ok()
        .filter(|bytes| (1..i64::MAX as u64).contains(bytes))
}

pub(super) fn parse_cpus(text: &str) -> Option<u32> {
    let millis = text.parse::<f64>().ok()? * 1000.0;
    (1.0..=1_000_000.0).contains(&millis).then_some(millis as u32)
}

pub(super) fn parse_ulimit(text: &str) -> Option<(String, i64, i64)> {
    let (name, limits) = text.split_once('=')?;
    let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
    let number = |text: &str| text.parse::<i64>().ok().filter(|limit| *limit >= -1);
    Some((name.to_owned(), number(soft)?, number(hard)?))
}

/// Validates a host name. Allows underscores, because service names often contain them.
pub fn parse_host_name(text: &str) -> Option<String> {
    let is_valid_byte = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.');
    let first = text.bytes().next()?;
    (text.len() <= 63 && text.bytes().all(is_valid_byte) && (first.is_ascii_alphanumeric() || first == b'_'))
        .then(|| text.to_owned())
}

/// Parses `NAME:ADDRESS` or `NAME=ADDRESS`. An IPv6 address may stand in brackets.
pub(super) fn parse_host_entry(text: &str) -> Option<(String, String)> {
    let (name, address) = text.split_once(['=', ':'])?;
    let address = address.trim_start_matches('[').trim_end_matches(']');
    let is_valid = is_domain_name(name) && (address == HOST_GATEWAY || address.parse::<IpAddr>().is_ok());
    is_valid.then(|| (name.to_owned(), address.to_owned()))
}

/// Returns true for a name of any number of labels, and for the root, `.`.
pub(super) fn is_domain_name(text: &str) -> bool {
    let mut labels = text.strip_suffix('.').unwrap_or(text).split('.');
    text == "." || text.len() <= 253 && labels.all(|label| parse_host_name(label).is_some())
}

/// Returns true if the text can stand as one word in a file such as `resolv.conf`.
pub(super) fn is_one_word(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Returns a capability's name as the engine writes it, such as `NET_RAW` for `cap_net_raw`.
pub(super) fn capability_name(text: &str) -> String {
    text.to_ascii_uppercase().trim_start_matches("CAP_").to_owned()
}

/// Parses a boolean as Go does.
pub(super) fn parse_boolean(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Some(true),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_as_docker_reads_them() {
        for text in ["512", "512b", ".5k", "0.5KB", "0.5 KiB", "+512", "5.12e2"] {
            assert_eq!(parse_size(text), Some(512), "{text}");
        }
        for text in ["", "0", "0.5", "m", "1e400", "9999999t"] {
            assert_eq!(parse_size(text), None, "{text}");
        }
    }
}
