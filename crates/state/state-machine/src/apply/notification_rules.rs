//! Adds, replaces and removes notification rules.

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::limits::{MAX_RULE_ITEMS, MAX_RULES, MAX_RULES_PER_REPO, MAX_SEALED_BYTES};
use domain::{
    NotificationRule, NotificationTarget, Refusal, Reply, RepoId, Right, RuleRecord, Subject, branches,
    invalid, not_found, repo_rule_name, split_rule_name,
};
use serde::{Deserialize, Serialize};

use super::notifications::forget_messages_of;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::{Authority, Effect};

/// Adds or replaces a notification rule. A replaced rule's pending notifications go to the new target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutRule {
    pub name: Arc<str>,
    pub rule: NotificationRule,
}

impl ApplyCommand for PutRule {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        rule_authority(&self.name)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        self.check(context.state)?;
        let known = context.state.rules.get(&self.name);
        let (owner, _) = split_rule_name(&self.name);
        let limit = if owner.is_some() { MAX_RULES_PER_REPO } else { MAX_RULES };
        if known.is_none() && context.state.rules_of(owner).count() >= limit {
            return Err(invalid("name", format!("there are {limit} rules, which is the limit")));
        }
        let record = RuleRecord {
            rule: self.rule.clone(),
            last_sent_at: known.and_then(|known| known.last_sent_at),
            last_error: None,
            dropped: known.map_or(0, |known| known.dropped),
        };
        context.state.rules.insert(Arc::clone(&self.name), record);
        context.effects.push(Effect::WakeNotifier);
        Ok(Reply::Done)
    }
}

impl PutRule {
    fn check(&self, state: &ClusterState) -> Result<(), Refusal> {
        let (owner, name) = split_rule_name(&self.name);
        let rule = &self.rule;
        if let Some(id) = owner {
            let repo = state.repos.get(&id).ok_or_else(|| not_found("repository", id))?;
            if rule.repos != [repo.name.clone()] || self.name != repo_rule_name(id, name) {
                return Err(invalid("repos", "a repository's own rule covers only that repository"));
            }
        }
        let is_plain = name.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b));
        if name.len() > 63 || !is_plain || !name.starts_with(|c: char| c.is_ascii_alphanumeric()) {
            let why = "expected 1 to 63 characters of A-Z a-z 0-9 . _ -, the first a letter or digit";
            return Err(invalid("name", why));
        }
        if !rule.on_failure && !rule.on_recovery && !*rule.on_approval {
            return Err(invalid("on", "expected at least one of failure, recovery and approval"));
        }
        check_count("repos", rule.repos.len(), 0)?;
        check_count("branches", rule.branches.len(), 0)?;
        // Refuse unknown repositories. A typo would otherwise go unnoticed until a notification is missed.
        if let Some(unknown) = rule.repos.iter().find(|name| !state.repo_names.contains(name)) {
            return Err(invalid("repos", format!("no repository {unknown} is registered")));
        }
        for pattern in &rule.branches {
            branches::check(pattern).map_err(|why| invalid("branches", why))?;
        }
        let bytes = match &rule.target {
            NotificationTarget::Webhook { server, url, secret, .. } => {
                server.len() + url.0.len() + secret.0.len()
            }
            NotificationTarget::Mail { to } => {
                check_count("mail", to.len(), 1)?;
                to.iter().map(String::len).sum()
            }
        };
        if bytes > MAX_SEALED_BYTES {
            return Err(invalid("target", format!("{bytes} bytes, the limit is {MAX_SEALED_BYTES}")));
        }
        Ok(())
    }
}

fn check_count(field: &str, found: usize, least: usize) -> Result<(), Refusal> {
    if !(least..=MAX_RULE_ITEMS).contains(&found) {
        return Err(invalid(field, format!("{found} entries, {least} to {MAX_RULE_ITEMS} are allowed")));
    }
    Ok(())
}

/// Removes a rule and its pending messages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveRule {
    pub name: Arc<str>,
}

impl ApplyCommand for RemoveRule {
    fn authority(&self) -> Authority {
        rule_authority(&self.name)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if !context.state.rules.contains(&self.name) {
            return Err(not_found("notification rule", split_rule_name(&self.name).1));
        }
        context.remove_rule(&self.name);
        Ok(Reply::Done)
    }
}

fn rule_authority(name: &str) -> Authority {
    Authority::Person(Right::Admin, split_rule_name(name).0.map_or(Subject::Cluster, Subject::Repo))
}

impl ApplyContext<'_> {
    fn remove_rule(&mut self, name: &Arc<str>) {
        self.state.rules.remove(name);
        forget_messages_of(self.state, name);
    }

    pub(super) fn forget_rules(&mut self, repo: RepoId) {
        for name in Vec::from_iter(self.state.rules_of(Some(repo)).map(|(name, _)| Arc::clone(name))) {
            self.remove_rule(&name);
        }
    }
}
