//! The resources and labels that jobs need and nodes have.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Capability, Release, SinceFormat};

/// The resources that a job takes, or that a node has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Resources {
    /// Thousandths of a CPU.
    pub cpu_millis: u32,
    pub memory_mib: u32,
}

impl Resources {
    /// The minimum reservation for a job that names no resources.
    pub const DEFAULT: Self = Self { cpu_millis: 1000, memory_mib: 1024 };

    /// What a slot has at least, if the number of slots follows the machine. The memory is what a job keeps on a
    /// full node, and is above the peaks in docs/operations/sizing.md.
    const PER_SLOT: Self = Self { cpu_millis: 2000, memory_mib: 6144 };

    /// Returns how many slots these resources fill, from 1 to [`Capacity::MAX_SLOTS`].
    #[must_use]
    pub fn fitting_slots(self) -> u16 {
        let by_cpu = self.cpu_millis / Self::PER_SLOT.cpu_millis;
        let by_memory = self.memory_mib / Self::PER_SLOT.memory_mib;
        by_cpu.min(by_memory).clamp(1, Capacity::MAX_SLOTS.into()) as u16
    }
}

/// How a job's resources are determined. By default the job names them and gets exactly those.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Sizing {
    /// The job requests no resources, so the queue's policy sets its size.
    pub is_unsized: bool,
    /// The job may also use CPUs that other jobs leave idle.
    pub has_idle_cpus: bool,
    /// The job's memory depends on its node: see [`Capacity::fair_memory_mib`].
    pub has_fair_memory: bool,
    /// An attempt has lost borrowed memory, so the job reserves more than its fair part.
    pub has_raised_memory: SinceFormat<7, bool>,
}

impl Sizing {
    /// Returns whether the job may use idle memory beyond what it reserves, if its run is trusted enough.
    #[must_use]
    pub fn borrows_memory(self) -> bool {
        self.has_fair_memory || *self.has_raised_memory
    }
}

/// What a node offers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Capacity {
    pub resources: Resources,
    /// Maximum number of attempts at the same time.
    pub slots: u16,
}

impl Capacity {
    /// The default of a small machine.
    pub const BASE_SLOTS: u16 = 4;
    pub const MAX_SLOTS: u16 = 1024;

    /// Returns the capacity of a new node that offers these resources, and whose slots are not set.
    #[must_use]
    pub fn of_new_node(resources: Resources) -> Self {
        Self { resources, slots: resources.fitting_slots().max(Self::BASE_SLOTS) }
    }

    /// Returns the memory for a job that requests no resources. The node's memory is divided equally among as
    /// many such jobs as it can run at once, but each gets at least the default.
    #[must_use]
    pub fn fair_memory_mib(&self) -> u32 {
        let jobs = (self.resources.cpu_millis / Resources::DEFAULT.cpu_millis).min(self.slots.into());
        (self.resources.memory_mib / jobs.max(1)).max(Resources::DEFAULT.memory_mib)
    }
}

/// A set of labels, as in `runs-on`. Shared, because many jobs have the same set.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Labels(Arc<BTreeSet<String>>);

impl Labels {
    /// Shares the other set's memory if both are equal.
    pub fn share(&mut self, other: &Labels) {
        crate::share(&mut self.0, &other.0);
    }

    #[must_use]
    pub fn is_shared_with(&self, other: &Labels) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Returns whether `self` has every label of `wanted`.
    #[must_use]
    pub fn covers(&self, wanted: &Labels, release: Release) -> bool {
        Arc::ptr_eq(&self.0, &wanted.0) || self.missing(wanted, release).next().is_none()
    }

    /// Returns the labels of `wanted` that `self` does not have. Case does not matter, as on GitHub, once the cluster
    /// has agreed on release 0.4: a node of 0.3 would refuse such a placement that the others apply.
    pub fn missing<'a>(&'a self, wanted: &'a Labels, release: Release) -> impl Iterator<Item = &'a str> {
        let has_in_other_case = move |label: &str| {
            release.has(Capability::CaseInsensitiveLabels)
                && self.iter().any(|own| own.eq_ignore_ascii_case(label))
        };
        wanted.0.difference(&self.0).map(String::as_str).filter(move |label| !has_in_other_case(label))
    }

    /// Returns whether GitHub would give a job with these labels one of its own machines, which is always new.
    #[must_use]
    pub fn asks_for_hosted_runner(&self) -> bool {
        self.iter().any(is_hosted_label) && !self.iter().any(|one| one.eq_ignore_ascii_case("self-hosted"))
    }

    /// Iterates in sorted order.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Goes by the form of GitHub's labels, so that past and future versions count too.
fn is_hosted_label(label: &str) -> bool {
    const VARIANTS: [&str; 8] = ["arm", "arm64", "intel", "large", "xl", "xlarge", "core", "cores"];
    let is_number = |text: &str| text.split('.').all(|part| part.parse::<u16>().is_ok());
    let is_variant = |part: &str| {
        let word = part.trim_start_matches(|c: char| c.is_ascii_digit());
        VARIANTS.contains(&word) || is_number(part.trim_start_matches("vs"))
    };

    let label = label.to_ascii_lowercase();
    let mut parts = label.split('-');
    matches!(parts.next(), Some("ubuntu" | "windows" | "macos" | "xcode"))
        && parts.next().is_some_and(|version| matches!(version, "latest" | "slim") || is_number(version))
        && parts.all(is_variant)
}

impl<S: Into<String>> FromIterator<S> for Labels {
    fn from_iter<I: IntoIterator<Item = S>>(labels: I) -> Self {
        Self(Arc::new(labels.into_iter().map(Into::into).collect()))
    }
}
