//! The part of the queue's policy that sets default sizes and images for workflow jobs, and lists labels that
//! no node will ever have.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::policy::check_range;
use super::requirements::check_count;
use super::{Policy, PolicyError};
use crate::limits::{MAX_NAME_BYTES, MAX_POLICY_ITEMS};
use crate::{Labels, Outcome, RepoName, Resources, Sizing};

/// The CPUs, memory and image for jobs that do not specify their own.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Machine {
    pub cpu_millis: Option<u32>,
    pub memory_mib: Option<u32>,
    pub image: Option<Arc<str>>,
}

/// The machine settings of the policy. Only `defaults` may have all its fields unset.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Machines {
    pub defaults: Machine,
    pub repos: BTreeMap<RepoName, Machine>,
    pub groups: BTreeMap<Arc<str>, Machine>,
    pub labels: BTreeMap<Arc<str>, Machine>,
}

/// Labels that no node will have, split by whether their jobs are skipped or fail. An entry is a label, or a
/// prefix followed by `*`. Case does not matter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MissingLabels {
    pub skip: BTreeSet<String>,
    pub fail: BTreeSet<String>,
}

impl Machine {
    /// Returns the resources that a job reserves, and whether it may use more CPU or memory than that.
    pub fn size(&self) -> (Resources, Sizing) {
        let resources = Resources {
            cpu_millis: self.cpu_millis.unwrap_or(Resources::DEFAULT.cpu_millis),
            memory_mib: self.memory_mib.unwrap_or(Resources::DEFAULT.memory_mib),
        };
        let has_idle_cpus = self.cpu_millis.is_none();
        let has_fair_memory = self.memory_mib.is_none();
        (resources, Sizing { is_unsized: true, has_idle_cpus, has_fair_memory, ..Sizing::default() })
    }

    pub(super) fn check(&self, at: &str) -> Result<(), PolicyError> {
        check_range(&format!("{at}.cpu_millis"), self.cpu_millis, 100, 256_000)?;
        check_range(&format!("{at}.memory_mib"), self.memory_mib, 16, 4 << 20)?;
        let is_name = |image: &&str| {
            let is_odd = |c: char| c.is_whitespace() || c.is_control();
            (1..=MAX_NAME_BYTES).contains(&image.len()) && !image.starts_with('-') && !image.contains(is_odd)
        };
        match self.image.as_deref().filter(|image| !is_name(image)) {
            Some(image) => Err(PolicyError::Image { table: at.to_owned(), image: image.to_owned() }),
            None => Ok(()),
        }
    }
}

impl Machines {
    /// Returns each machine with the name of its table in the policy file.
    pub fn tables(&self) -> impl Iterator<Item = (String, &Machine)> {
        std::iter::once(("defaults".to_owned(), &self.defaults))
            .chain(self.repos.iter().map(|(name, machine)| (format!("repos.\"{name}\""), machine)))
            .chain(self.groups.iter().map(|(name, machine)| (format!("groups.{name}"), machine)))
            .chain(self.labels.iter().map(|(name, machine)| (format!("labels.{name:?}"), machine)))
    }

    pub(super) fn check(&self) -> Result<(), PolicyError> {
        check_count("tables with a size or an image", self.tables().count(), MAX_POLICY_ITEMS)?;
        self.tables().try_for_each(|(at, machine)| machine.check(&at))
    }
}

impl MissingLabels {
    /// Returns the first of `labels` that is listed, and the outcome for its job. `fail` takes precedence
    /// over `skip`.
    pub fn find<'a>(&self, labels: &'a Labels) -> Option<(&'a str, Outcome)> {
        let listed = |patterns: &BTreeSet<String>| {
            labels.iter().find(|label| patterns.iter().any(|pattern| matches(pattern, label)))
        };
        let failed = listed(&self.fail).map(|label| (label, Outcome::Failed));
        failed.or_else(|| Some((listed(&self.skip)?, Outcome::Skipped)))
    }

    pub(super) fn check(&self) -> Result<(), PolicyError> {
        check_count("missing labels", self.skip.len() + self.fail.len(), MAX_POLICY_ITEMS)?;
        if let Some(twice) = self.skip.intersection(&self.fail).next() {
            return Err(PolicyError::SkippedAndFailed { label: twice.clone() });
        }
        let is_pattern = |pattern: &&String| {
            let start = pattern.strip_suffix('*').unwrap_or(pattern);
            let is_odd = |c: char| c == '*' || c == ',' || c.is_whitespace() || c.is_control();
            (1..=MAX_NAME_BYTES).contains(&pattern.len()) && !start.contains(is_odd)
        };
        match self.skip.iter().chain(&self.fail).find(|pattern| !is_pattern(pattern)) {
            Some(odd) => Err(PolicyError::MissingLabelPattern { pattern: odd.clone() }),
            None => Ok(()),
        }
    }
}

fn matches(pattern: &str, label: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(start) => label.get(..start.len()).is_some_and(|own| own.eq_ignore_ascii_case(start)),
        None => label.eq_ignore_ascii_case(pattern),
    }
}

impl Policy {
    /// Returns whether both policies give every job the same image. An image is code that runs with the job's secrets.
    pub fn chooses_same_images(&self, other: &Self) -> bool {
        // Operators may change the other settings. Nothing is left out here, so that a new one needs a decision.
        let images = |policy: &Self| {
            let Self {
                machines,
                aging_seconds: _,
                preemptions_per_hour: _,
                cluster: _,
                defaults: _,
                ad_hoc: _,
                repos: _,
                groups: _,
                labels: _,
                pools: _,
                missing_labels: _,
                pool_repos: _,
                runs_on: _,
            } = policy;
            let image = |Machine { image, cpu_millis: _, memory_mib: _ }: &Machine| image.clone();
            Vec::from_iter(machines.tables().filter_map(|(table, machine)| Some((table, image(machine)?))))
        };
        // Any group can take a repository from the one with the image, by a more specific pattern.
        let members = |policy: &Self| {
            Vec::from_iter(policy.groups.iter().map(|(name, group)| (name.clone(), group.repos.clone())))
        };
        let has_group_image = self.machines.groups.values().any(|machine| machine.image.is_some());
        images(self) == images(other) && (!has_group_image || members(self) == members(other))
    }

    /// Returns the size and image for a job with this repository and these labels. If several sizes apply,
    /// the largest wins, because too little memory breaks a build. The repository's image wins over its
    /// group's, which wins over a label's. The default image is never returned, because the node's own
    /// per-label images take precedence over it.
    #[must_use]
    pub fn machine(&self, repo: Option<&RepoName>, labels: &Labels) -> Machine {
        let Machines { defaults, repos, groups, labels: by_label } = &*self.machines;
        let own = repo.and_then(|repo| repos.get(repo));
        let group = repo.filter(|_| !groups.is_empty()).and_then(|repo| groups.get(self.group_of(repo)?.0));
        let all =
            || own.into_iter().chain(group).chain(labels.iter().filter_map(|label| by_label.get(label)));
        Machine {
            cpu_millis: all().filter_map(|one| one.cpu_millis).max().or(defaults.cpu_millis),
            memory_mib: all().filter_map(|one| one.memory_mib).max().or(defaults.memory_mib),
            image: all().find_map(|one| one.image.clone()),
        }
    }
}
