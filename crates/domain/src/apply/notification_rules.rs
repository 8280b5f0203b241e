//! Adds, replaces and removes notification rules.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, invalid, not_found};
use crate::limits::{MAX_RULE_ITEMS, MAX_RULES, MAX_SEALED_BYTES};
use crate::{
    Authority, ClusterState, Effect, NotificationRule, NotificationTarget, Refusal, Reply, Right, RuleRecord,
    Sealed, Subject, branches,
};

/// Adds or replaces a notification rule. A replaced rule's pending notifications go to the new target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutRule {
    pub name: Arc<str>,
    pub rule: NotificationRule,
}

impl ApplyCommand for PutRule {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        self.check(context.state)?;
        let known = context.state.rules.get(&self.name);
        if known.is_none() && context.state.rules.len() >= MAX_RULES {
            return Err(invalid("name", format!("there are {MAX_RULES} rules, which is the limit")));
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
        let Self { name, rule } = self;
        let is_plain = name.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b));
        if name.len() > 63 || !is_plain || !name.starts_with(|c: char| c.is_ascii_alphanumeric()) {
            let why = "expected 1 to 63 characters of A-Z a-z 0-9 . _ -, the first a letter or digit";
            return Err(invalid("name", why));
        }
        if !rule.on_failure && !rule.on_recovery {
            return Err(invalid("on", "expected failure, recovery or both"));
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
            NotificationTarget::Webhook { server, url, secret } => {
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
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &mut *context.state;
        state.rules.remove(&self.name).ok_or_else(|| not_found("notification rule", &self.name))?;
        let pending: Vec<_> = state.notifications_of(&self.name).map(|(id, _)| id.clone()).collect();
        for id in pending {
            state.notifications.remove(&id);
        }
        Ok(Reply::Done)
    }
}

/// Replaces a rule's webhook URL or secret with the same value under another key, like [`crate::Reseal`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResealRule {
    pub old: Sealed,
    pub new: Sealed,
}

impl ApplyCommand for ResealRule {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        for (name, _) in context.state.rules.clone().iter() {
            context.state.rules.update(name, |record| {
                if let NotificationTarget::Webhook { url, secret, .. } = &mut record.rule.target
                    && let Some(sealed) = [url, secret].into_iter().find(|sealed| **sealed == self.old)
                {
                    sealed.clone_from(&self.new);
                }
            });
        }
        Ok(Reply::Done)
    }
}
