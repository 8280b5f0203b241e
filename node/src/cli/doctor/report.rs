//! Prints the findings, and makes the report that people attach to a bug report.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::finding::{Check, Finding, Outcome, read_text};
use crate::cli::{Failure, output};
use crate::config::Config;

const MASK: &str = "***";
/// Shorter options of a bucket, such as `true`, are ordinary words.
const MIN_SECRET_CHARS: usize = 8;

/// Puts each text on one line, and removes the credentials that other programs quote in their errors.
pub fn redact(finding: &mut Finding, config: &Config) {
    let options = config.storage.options().into_values().chain(config.backup.options().into_values());
    let secrets = Vec::from_iter(options.filter(|value| value.len() >= MIN_SECRET_CHARS));
    for text in finding.remedy.iter_mut().chain([&mut finding.detail]) {
        let masked = secrets.iter().fold(text.clone(), |text, secret| text.replace(secret, MASK));
        *text = Vec::from_iter(masked.split_whitespace().map(redact_url)).join(" ");
    }
}

/// Keeps only the scheme and the host, because webhooks and mirrors have tokens in their paths.
pub fn redact_url(word: &str) -> String {
    let Some((scheme, rest)) = word.split_once("://").filter(|(scheme, _)| !scheme.ends_with("unix")) else {
        return word.to_owned();
    };
    let url = rest.trim_end_matches(['"', '\'', '`', ')', ':', ',', ';']);
    let (login, place) = url.rsplit_once('@').unwrap_or(("", url));
    // This `@` may end a password or be part of a path, so neither side is safe to show.
    let place = if login.contains(['/', '?', '#']) { MASK } else { place };
    format!("{scheme}://{}{}", place.split(['/', '?', '#']).next().unwrap_or_default(), &rest[url.len()..])
}

fn summary(findings: &[Finding]) -> String {
    let count = |outcome| findings.iter().filter(|finding| finding.outcome == outcome).count();
    format!(
        "{} passed, {} unchecked, {}, {} failed",
        count(Outcome::Passed),
        count(Outcome::Unchecked),
        common::text::count(count(Outcome::Warning), "warning"),
        count(Outcome::Failed)
    )
}

pub fn to_json(findings: &[Finding]) -> Value {
    json!({ "failed": findings.iter().any(Finding::has_failed), "summary": summary(findings), "checks": findings })
}

pub fn print(findings: &[Finding]) -> Result<(), Failure> {
    for Finding { check, outcome, detail, remedy } in findings {
        output::print(&format!("{:<10} {:<9} {detail}", String::from(*outcome), String::from(*check)))?;
        if let Some(remedy) = remedy {
            output::print(&format!("{:<20} to do: {remedy}", ""))?;
        }
    }
    output::print("")?;
    let mut remedies = findings.iter().filter_map(|finding| finding.remedy.as_ref());
    if remedies.any(|remedy| remedy.contains("restart") && remedy.contains("Docker")) {
        output::print(
            "A restart of Docker ends running jobs. On a working node, first run `troupe drain NODE --wait`.",
        )?;
    }
    output::print(&format!("{}.", summary(findings)))
}

pub fn for_bug_report(findings: &[Finding], config: &Config) -> Value {
    let mut findings = findings.to_vec();
    for finding in findings.iter_mut().filter(|one| one.check == Check::Config && one.has_failed()) {
        finding.detail =
            "the configuration is invalid; the message is left out, as it may quote a secret".to_owned();
    }
    let release = read_text("/etc/os-release");
    let system = release.lines().find_map(|line| line.strip_prefix("PRETTY_NAME="));
    let mut report = to_json(&findings);
    report["version"] = json!(format!("{} ({})", env!("CARGO_PKG_VERSION"), client::COMMIT));
    report["machine"] = json!({
        "system": system.map(|name| name.trim_matches('"')),
        "kernel": read_text("/proc/sys/kernel/osrelease"),
        "architecture": std::env::consts::ARCH,
        "cpus": std::thread::available_parallelism().ok(),
        "load": read_text("/proc/loadavg"),
        "root": rustix::process::geteuid().is_root(),
    });
    report["settings"] = json!(changed_settings(config));
    report
}

/// Shows only numbers and switches, so that a setting that is added later cannot leak.
fn changed_settings(config: &Config) -> BTreeMap<String, Value> {
    let own = serde_json::to_value(config).unwrap_or_default();
    let defaults = json!(Config::default());
    let mut changed = BTreeMap::new();
    for (section, settings) in own.as_object().into_iter().flatten() {
        for (key, value) in settings.as_object().into_iter().flatten() {
            if *value != defaults[section][key] {
                let shown = if value.is_number() || value.is_boolean() { value.clone() } else { json!(MASK) };
                changed.insert(format!("{section}.{key}"), shown);
            }
        }
    }
    changed
}
