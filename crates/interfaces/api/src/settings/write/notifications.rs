//! Stores notification rules.

use std::sync::Arc;

use domain::{NotificationTarget, repo_rule_name, split_rule_name};
use secrets::{NOTIFICATION_RULES_SCOPE, Purpose};

use super::{Destination, NO_SECRET, Writer, text, to_request};
use crate::dto::PutRule;
use crate::operations::notifications::{build_rule, build_target};
use crate::problem::Problem;
use crate::settings::{Key, Values, catalog};

impl Writer<'_> {
    pub(super) fn rule_name(&self, key: &Key) -> Result<Arc<str>, Problem> {
        if split_rule_name(key.name()).0.is_some() {
            return Err(Problem::invalid("name", "expected characters of A-Z a-z 0-9 . _ -"));
        }
        Ok(match key.name_in("repos") {
            Some(_) => repo_rule_name(self.repo_id(key)?, key.name()),
            None => key.name().into(),
        })
    }

    /// Returns whether the file brings the mail server, which the node has only once the file is applied.
    fn is_mail_only_in_copy(&self) -> bool {
        self.destination == Destination::Copy
            && self.call.api.notify.mailer.get().is_none()
            && self.stored.contains_key(&Key::new(&catalog::CONFIG, &["mail", "url"]))
    }

    pub(super) async fn put_rule(&mut self, key: &Key, mut values: Values) -> Result<(), Problem> {
        let name = self.rule_name(key)?;
        values.remove("server");
        // The catalog has checked all other fields.
        let mut input: PutRule =
            to_request(values).map_err(|problem| Problem::invalid("on", problem.detail))?;
        input.repos.extend(key.name_in("repos").map(str::to_owned));
        let target = if input.mail.is_empty() {
            self.webhook_target(key, &name, input.clone())?
        } else if self.plan.listed[key].keys().any(|field| field == "server" || field == "format") {
            return Err(Problem::invalid("mail", "a webhook has no addresses; set mail = []"));
        } else if self.is_mail_only_in_copy() {
            Some(NotificationTarget::Mail { to: input.mail.clone() })
        } else if self.call.api.notify.mailer.get().is_none() {
            self.report_missing(
                key,
                "mail",
                "this node has no mail server; set mail.url and mail.from with `troupe cluster set`",
            );
            None
        } else {
            let mail = PutRule { format: None, url: self.secret(key, "url", false), ..input.clone() };
            Some(build_target(&self.call.api.notify, &name, &mail, None)?.0)
        };
        if let Some(repo) =
            input.repos.iter().find(|repo| self.is_skipped(&Key::new(&catalog::REPO, &[repo])))
        {
            self.report_missing(key, "repos", &format!("the repository {repo} is missing"));
            return Ok(());
        }
        let Some(target) = target else { return Ok(()) };
        self.commit(state_machine::PutRule { name, rule: build_rule(input, target)? }.into()).await
    }

    /// Returns None if the URL is missing.
    fn webhook_target(
        &mut self,
        key: &Key,
        name: &str,
        mut input: PutRule,
    ) -> Result<Option<NotificationTarget>, Problem> {
        let api = self.call.api;
        let listed_server = self.plan.listed.get(key).and_then(|values| text(values, "server"));
        let has_listed_server = |target: &NotificationTarget| match target {
            NotificationTarget::Webhook { server, .. } => listed_server.is_none_or(|listed| listed == server),
            NotificationTarget::Mail { .. } => false,
        };
        let stored = self.queries.rule(name).map(|rule| rule.target.clone()).filter(has_listed_server);
        input.url = self.secret(key, "url", stored.is_some());
        input.secret = self.secret(key, "secret", stored.is_some());
        if let (None, Some(NotificationTarget::Webhook { url, format, .. })) = (&input.url, &stored) {
            if input.secret.is_none() && input.format.as_deref() == Some(format.as_str()) {
                return Ok(stored);
            }
            input.url = api.vault.open(NOTIFICATION_RULES_SCOPE, Purpose::RuleUrl(name), &url.0).ok();
        }
        if input.url.is_none() {
            self.report_missing(key, "url", NO_SECRET);
            return Ok(None);
        }
        api.check_can_seal()?;
        let (target, generated) = build_target(&api.notify, name, &input, stored)?;
        if !has_listed_server(&target) {
            return Err(Problem::invalid("server", "the secret URL leads to another server"));
        }
        self.warn(
            key,
            generated.map(|_| "no secret was given, so the receiver cannot verify the signatures"),
        );
        Ok(Some(target))
    }
}
