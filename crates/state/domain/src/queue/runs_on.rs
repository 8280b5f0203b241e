//! The table `runs_on` of the queue's policy. It says what the labels and runner groups of workflows stand for.

use std::collections::BTreeSet;

use common::pattern::Dialect;
use serde::{Deserialize, Serialize};

use super::requirements::{check_count, check_identifier};
use super::{Expression, Machine, Policy, PolicyError, kinds_of};
use crate::limits::{MAX_NAME_BYTES, MAX_POLICY_ITEMS};
use crate::planted_bugs::{Rule, is_lifted};
use crate::{Capability, FORKS_LABEL, Labels, Release};

/// What a label stands for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RunsOnTarget {
    /// They replace the label.
    pub labels: BTreeSet<String>,
    pub pool: Option<String>,
    pub cpu_millis: Option<u32>,
    pub memory_mib: Option<u32>,
}

/// What a job's record keeps if the table has changed its labels.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct JobMapping {
    /// The labels as the workflow has them. A rerun and a changed table start from these.
    pub asked: Labels,
    /// Limits the job to the pool that the table names.
    pub require: Option<Expression>,
}

/// The result of [`Policy::map_labels`].
#[derive(Debug, Clone)]
pub struct MappedLabels {
    pub labels: Labels,
    /// For a job that requests no size. It has no image.
    pub size: Machine,
    /// None if no entry applies.
    pub mapping: Option<JobMapping>,
}

/// Returns the label that a job gets for `runs-on: { group: NAME }`.
#[must_use]
pub fn group_label(group: &str) -> String {
    format!("group:{}", Vec::from_iter(group.split_whitespace()).join("-").to_lowercase())
}

impl Policy {
    /// Returns the entry for a label: its own, or else the pattern with the most characters that matches. A pattern
    /// applies only if its entry names each system, processor and device that the label names.
    #[must_use]
    pub fn runs_on_target(&self, label: &str, release: Release) -> Option<&RunsOnTarget> {
        // Only this label keeps the job of a fork on the machines for forks.
        if label.eq_ignore_ascii_case(FORKS_LABEL) {
            return None;
        }
        if let Some((_, own)) = self.runs_on.iter().find(|(key, _)| key.eq_ignore_ascii_case(label)) {
            return Some(own);
        }

        let may_match = |pattern: &str| {
            let start = pattern.split_once('*').map(|(start, _)| start);
            start.is_some_and(|start| {
                label.get(..start.len()).is_some_and(|own| own.eq_ignore_ascii_case(start))
            })
        };
        let matches = |pattern: &str| {
            // In this dialect, a single `*` would stop at a `/`, and `**/` would match without one.
            let pattern = pattern.to_ascii_lowercase().replace('/', "\n").replace('*', "**");
            Dialect::Ref.matches(&pattern, &label.to_ascii_lowercase().replace('/', "\n"))
        };
        let matching = self.runs_on.iter().filter(|(pattern, _)| may_match(pattern) && matches(pattern));
        let is_strict = release.has(Capability::StrictPatterns) && !is_lifted(Rule::PatternsKeepSystems);
        let suitable = matching.filter(|(_, target)| !is_strict || target.names_kinds_of(label));
        let (_, target) = suitable.max_by_key(|(pattern, _)| pattern.len())?;

        // A pattern such as `*` must not send the jobs of a listed system to another one.
        self.missing_labels.find(&Labels::from_iter([label])).is_none().then_some(target)
    }

    /// Returns the patterns that map no label, because they name another kind of machine than their entry.
    pub fn idle_patterns(&self) -> impl Iterator<Item = &str> {
        let idle =
            self.runs_on.iter().filter(|(key, target)| key.contains('*') && !target.names_kinds_of(key));
        idle.map(|(pattern, _)| pattern.as_str())
    }

    /// Replaces each label that has an entry. The labels of an entry are not looked up again.
    #[must_use]
    pub fn map_labels(&self, asked: &Labels, release: Release) -> MappedLabels {
        let mut size = Machine::default();
        if self.runs_on.is_empty() || asked.iter().all(|label| self.runs_on_target(label, release).is_none())
        {
            return MappedLabels { labels: asked.clone(), size, mapping: None };
        }

        let mut labels = Vec::new();
        let mut pools = BTreeSet::new();
        for label in asked.iter() {
            let Some(target) = self.runs_on_target(label, release) else {
                labels.push(label);
                continue;
            };
            labels.extend(target.labels.iter().map(String::as_str));
            pools.extend(&target.pool);
            size.cpu_millis = size.cpu_millis.max(target.cpu_millis);
            size.memory_mib = size.memory_mib.max(target.memory_mib);
        }

        // No node is in two pools, so two are enough to keep the job waiting, and to say why.
        let conditions = Vec::from_iter(pools.iter().take(2).map(|pool| format!("pool == \"{pool}\"")));
        let require = conditions.join(" && ").parse().ok().filter(|_| !pools.is_empty());
        let mapping = Some(JobMapping { asked: asked.clone(), require });
        MappedLabels { labels: labels.into_iter().collect(), size, mapping }
    }

    pub(super) fn check_runs_on(&self) -> Result<(), PolicyError> {
        let items = self.runs_on.values().map(|target| target.labels.len().max(1)).sum();
        check_count("labels in runs_on", items, MAX_POLICY_ITEMS)?;

        let is_text =
            |text: &str| (1..=MAX_NAME_BYTES).contains(&text.len()) && !text.contains(char::is_control);
        let mut seen = BTreeSet::new();
        for (pattern, target) in self.runs_on.iter() {
            let invalid = |why| Err(PolicyError::RunsOn { pattern: pattern.clone(), why });
            if !is_text(pattern) {
                return invalid("is no label: expected a name such as docker, group:builders or depot-*");
            }
            if !seen.insert(pattern.to_ascii_lowercase()) {
                return invalid("is listed twice: case does not matter");
            }
            if target.labels.is_empty() && target.pool.is_none() {
                return invalid("needs labels or a pool, or its jobs could run on any system");
            }
            if !target.labels.iter().all(|label| is_text(label) && !label.contains([' ', '*'])) {
                return invalid("must stand for plain labels, without spaces or *");
            }
            if target.labels.iter().chain([pattern]).any(|label| label.eq_ignore_ascii_case(FORKS_LABEL)) {
                return invalid("cannot name the label of forks: use `troupe pool set NAME --forks`");
            }

            target.pool.iter().try_for_each(|pool| check_identifier("pool", pool))?;
            target.size().check(&format!("runs_on.{pattern:?}"))?;
        }
        Ok(())
    }
}

impl RunsOnTarget {
    fn names_kinds_of(&self, label: &str) -> bool {
        let own = BTreeSet::from_iter(self.labels.iter().chain(&self.pool).flat_map(|name| kinds_of(name)));
        own.is_superset(&kinds_of(label))
    }

    #[must_use]
    pub fn size(&self) -> Machine {
        Machine { cpu_millis: self.cpu_millis, memory_mib: self.memory_mib, image: None }
    }
}
