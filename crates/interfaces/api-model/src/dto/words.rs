//! Formats queue, job and node details as text that the command line and the web pages share.

use std::fmt;

use common::duration;
use common::size;
use common::text::{count, relative};

use super::{ExplanationView, JobView, NodeSample, NodeView, QueueView, ScopeView};

fn mebibytes(mib: u32) -> String {
    size::format(u64::from(mib) << 20)
}

fn join_with_commas(parts: impl IntoIterator<Item = String>) -> String {
    Vec::from_iter(parts).join(", ")
}

/// Formats usage as "3 of 10", or as "3" if there is no limit.
fn format_usage(used: Option<u32>, limit: Option<u32>) -> String {
    match (used, limit) {
        (Some(used), Some(limit)) => format!("{used} of {limit}"),
        (Some(used), None) => used.to_string(),
        (None, _) => "-".to_owned(),
    }
}

impl QueueView {
    pub const SCOPE_COLUMNS: [&str; 7] =
        ["Scope", "Weight", "Fair share", "Usage", "Jobs at once", "Starts per minute", "Open jobs"];

    /// Returns one table row per scope, matching [`Self::SCOPE_COLUMNS`]. The fair share percentages count
    /// only the scopes that have open jobs.
    pub fn scope_rows(&self) -> impl Iterator<Item = Vec<String>> {
        let percent = |part: Option<u64>, whole: u64| {
            let rounded = part.and_then(|part| (part * 100 + whole / 2).checked_div(whole));
            rounded.map_or("-".to_owned(), |percent| format!("{percent}%"))
        };
        let claimed =
            self.hidden_weight + self.scopes.iter().filter_map(ScopeView::claimed_weight).sum::<u64>();
        let used = self.hidden_usage + self.scopes.iter().filter_map(ScopeView::share_usage).sum::<u64>();
        self.scopes.iter().map(move |scope| {
            vec![
                scope.title.clone(),
                format_usage(scope.weight, None),
                percent(scope.claimed_weight(), claimed),
                percent(scope.share_usage(), used),
                format_usage(Some(scope.active), scope.limits.jobs_at_once),
                format_usage(scope.recent_starts, scope.limits.starts_per_minute),
                format_usage(scope.open, scope.limits.open_jobs),
            ]
        })
    }

    pub fn aging(&self) -> String {
        format!("1 point of priority per {}", count(self.aging_seconds as usize, "second"))
    }

    pub fn preemptions(&self) -> String {
        match self.preemptions_per_hour {
            0 => "off".to_owned(),
            budget => format!("{} of {budget} in the last hour", self.recent_preemptions),
        }
    }
}

impl ExplanationView {
    pub const DUE_TIME_NOTE: &str =
        "Due is not a start time: from then on, new jobs of its share rank behind this one.";

    pub fn describe_share(&self) -> String {
        let ScopeView { title, weight, active, .. } = &self.share;
        format!("{title}, weight {}, {} on nodes", weight.unwrap_or(1), count(*active as usize, "job"))
    }

    pub fn describe_due_time(&self, now: u64) -> String {
        // Avoid `relative` for future times: it rounds to hours, which could contradict the wait bound shown.
        let when = match self.due_at.saturating_sub(now) {
            0..1000 => relative(self.due_at, now),
            left => format!("in {}", duration::format(left)),
        };
        match self.wait_bound_seconds {
            0 => when,
            bound => format!("{when} (wait bound: {})", duration::format(bound * 1000)),
        }
    }

    /// Returns groups of nodes, each with the reason why it can or cannot take the job. The nodes closest to
    /// taking the job come first.
    pub fn verdicts(&self) -> impl Iterator<Item = (&NodeSample, &str)> {
        let fitting = (self.fitting.count > 0).then_some((&self.fitting, "it has room for the job"));
        fitting.into_iter().chain(self.rejected.iter().map(|group| (&group.nodes, group.reason.as_str())))
    }
}

impl fmt::Display for NodeSample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names.join(", "))?;
        match self.count.saturating_sub(self.names.len()) {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}

impl JobView {
    /// Returns the job's placement requirements as name and value pairs. Omits empty values.
    pub fn placement_facts(&self) -> impl Iterator<Item = (&'static str, String)> {
        let requirements = &self.requirements;
        let idle = if requirements.idle_cpus { " and idle ones" } else { "" };
        let cpus = format!("{} CPU{idle}", f64::from(requirements.cpu_millis) / 1000.0);
        let memory =
            if requirements.fair_memory { "memory or more (a fair part of its node's)" } else { "memory" };
        let sizes = [(requirements.memory_mib, memory), (requirements.disk_mib, "disk")].into_iter();
        let sizes =
            sizes.filter(|(mib, _)| *mib > 0).map(|(mib, resource)| format!("{} {resource}", mebibytes(mib)));
        let devices = requirements.devices.iter().map(|(kind, count)| format!("{count} {kind}"));
        let facts = [
            (
                "priority",
                format!("{}{}", self.priority, if requirements.preemptible { ", preemptible" } else { "" }),
            ),
            ("resources", join_with_commas(std::iter::once(cpus).chain(sizes).chain(devices))),
            ("labels", self.labels.join(", ")),
            ("requires", requirements.require.clone().unwrap_or_default()),
            ("prefers", requirements.prefer.join("; ")),
            ("tolerates", requirements.tolerate.join(", ")),
            (
                "devices",
                join_with_commas(
                    self.devices.iter().map(|(kind, ids)| format!("{kind} [{}]", ids.join(", "))),
                ),
            ),
        ];
        facts.into_iter().filter(|(_, value)| !value.is_empty())
    }
}

impl NodeView {
    pub fn reserved_disk(&self) -> String {
        format!("{} of {}", mebibytes(self.reserved_disk_mib), mebibytes(self.disk_mib))
    }

    /// Returns one line per device kind, such as `gpu [0, 1]: 1 of 2 in use`.
    pub fn device_lines(&self) -> Vec<String> {
        let line = |(kind, ids): (&String, &Vec<String>)| {
            let busy = self.busy_devices.get(kind).unwrap_or(&0);
            format!("{kind} [{}]: {busy} of {} in use", ids.join(", "), ids.len())
        };
        self.devices.iter().map(line).collect()
    }

    /// Formats each attribute as `name=value`.
    pub fn attribute_pairs(&self) -> Vec<String> {
        self.attributes.iter().map(|(name, value)| format!("{name}={value}")).collect()
    }
}
