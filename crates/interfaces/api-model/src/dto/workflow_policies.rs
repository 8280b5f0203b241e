//! Policies for the workflows of some repositories.

use std::collections::BTreeMap;

use domain::{EventKind, WorkflowPolicy};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::problem::Problem;

/// What workflows may do. A part that is null limits nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct WorkflowLimits {
    /// The events that may start runs.
    pub events: Option<Vec<String>>,
    /// The repositories whose actions and workflows may be used, as `OWNER/NAME` or `OWNER/*`.
    pub actions: Option<Vec<String>>,
    /// True if those must be named by a commit id, or by `actions.lock`.
    pub pinned: bool,
    /// The highest level, `read` or `write`, of each permission that a job may have.
    pub permissions: Option<BTreeMap<String, String>>,
    /// True to only warn of what the policy would refuse.
    pub report_only: bool,
}

/// A policy, and the repositories that it applies to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WorkflowPolicyView {
    /// A repository's name, or a prefix followed by `*`.
    pub repos: String,
    /// The events that may start runs; null for all.
    pub events: Option<Vec<String>>,
    /// The repositories whose actions and workflows may be used; null for all.
    pub actions: Option<Vec<String>>,
    /// True if those must be named by a commit id, or by `actions.lock`.
    pub pinned: bool,
    /// The highest level of each permission that a job may have; null for no limit.
    pub permissions: Option<BTreeMap<String, String>>,
    /// True if the policy only warns.
    pub report_only: bool,
}

/// Answer to a change of a policy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WorkflowPolicyReply {
    /// The repositories of the policy.
    pub repos: String,
    /// What is probably not meant.
    pub warnings: Vec<String>,
}

impl WorkflowPolicyView {
    /// Returns its repositories, mode, events, actions, pinning and permissions, for a table.
    #[must_use]
    pub fn into_row(self) -> Vec<String> {
        let list = |all: Option<Vec<String>>| match all {
            None => "any".to_owned(),
            Some(all) if all.is_empty() => "none".to_owned(),
            Some(all) => all.join(","),
        };
        let permissions =
            self.permissions.map(|all| all.iter().map(|(name, level)| format!("{name}={level}")).collect());
        let mode = if self.report_only { "reports" } else { "enforced" };
        let pinned = if self.pinned { "yes" } else { "no" };
        vec![
            self.repos,
            mode.to_owned(),
            list(self.events),
            list(self.actions),
            pinned.to_owned(),
            list(permissions),
        ]
    }

    pub fn new(repos: String, policy: &WorkflowPolicy) -> Self {
        let level = |(name, may_write): (&String, &bool)| {
            (name.clone(), if *may_write { "write" } else { "read" }.to_owned())
        };
        Self {
            repos,
            events: policy
                .events
                .as_ref()
                .map(|all| all.iter().map(|kind| kind.as_str().to_owned()).collect()),
            actions: policy.actions.clone(),
            pinned: policy.needs_pins,
            permissions: policy.permissions.as_ref().map(|all| all.iter().map(level).collect()),
            report_only: !policy.is_enforced,
        }
    }
}

impl TryFrom<WorkflowLimits> for WorkflowPolicy {
    type Error = Problem;

    fn try_from(limits: WorkflowLimits) -> Result<Self, Problem> {
        let event = |name: String| {
            EventKind::from_name(&name)
                .ok_or_else(|| Problem::invalid("events", format!("unknown event {name:.80?}")))
        };
        let level = |(name, level): (String, String)| match level.as_str() {
            _ if !workflow::is_permission(&name) => {
                Err(Problem::invalid("permissions", format!("unknown permission {name:.80?}")))
            }
            "read" if name == "id-token" => {
                Err(Problem::invalid("permissions", "expected write for id-token"))
            }
            "read" | "write" => Ok((name, level == "write")),
            _ => Err(Problem::invalid("permissions", format!("expected read or write for {name}"))),
        };
        Ok(Self {
            events: limits.events.map(|all| all.into_iter().map(event).collect()).transpose()?,
            actions: limits.actions,
            needs_pins: limits.pinned,
            permissions: limits.permissions.map(|all| all.into_iter().map(level).collect()).transpose()?,
            is_enforced: !limits.report_only,
        })
    }
}
