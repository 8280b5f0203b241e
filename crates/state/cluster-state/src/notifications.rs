//! Looks up notification rules, pending messages, and who wants mail.

use std::sync::Arc;

use domain::replay::Preset;
use domain::{
    Capability, Notification, NotificationId, NotificationTarget, PersonId, PersonalMail, RepoId, RuleRecord,
    RunId, person_of_rule, repo_rule_name, split_rule_name,
};

use crate::ClusterState;

impl ClusterState {
    /// Returns the rules that belong to a repository, or those that belong to none.
    pub fn rules_of(&self, owner: Option<RepoId>) -> impl Iterator<Item = (&Arc<str>, &RuleRecord)> {
        let first = owner.map_or_else(Arc::default, |repo| repo_rule_name(repo, ""));
        self.rules.range(first..).take_while(move |(name, _)| split_rule_name(name).0 == owner)
    }

    /// Returns where the messages go that wait under a rule's name.
    #[must_use]
    pub fn notification_target(&self, rule: &Arc<str>) -> Option<NotificationTarget> {
        match person_of_rule(rule) {
            Some(person) => Some(NotificationTarget::Mail {
                to: Vec::from_iter(self.mail_address(person).map(str::to_owned)),
            }),
            None => Some(self.rules.get(rule)?.rule.target.clone()),
        }
    }

    /// Returns a rule's pending notifications, oldest first.
    pub fn notifications_of(&self, rule: &str) -> impl Iterator<Item = (&NotificationId, &Notification)> {
        let first = NotificationId { rule: rule.into(), index: 0, run: RunId(0), is_early: false.into() };
        let own = self.notifications.range(first..).take_while(move |(id, _)| &*id.rule == rule);
        own.map(|(id, message)| (id, &**message))
    }

    #[must_use]
    pub fn mail_address(&self, id: PersonId) -> Option<&str> {
        let own = self.personal_mail.get(&id).and_then(|mail| mail.address.as_deref());
        own.or(Some(self.people.get(&id)?.profile.mail.as_str())).filter(|address| !address.is_empty())
    }

    /// Returns whether a person wants one kind of mail.
    #[must_use]
    pub fn wants_mail(&self, id: PersonId, choice: fn(&PersonalMail) -> Option<bool>) -> bool {
        let is_default = self.release.has(Capability::MailForEverybody) || self.preset() >= Preset::V0_4;
        self.personal_mail.get(&id).and_then(choice).unwrap_or(is_default)
    }
}
