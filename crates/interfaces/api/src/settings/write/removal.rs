//! Removes settings.

use common::text::count;
use domain::ListChange;
use serde_json::Value;
use state_machine::{
    ChangeNetworkList, DeleteSecret, DeleteVariable, RemoveConnection, RemoveEnvironment, RemovePool,
    RemoveRepo, RemoveRole, RemoveRule, RemoveWorkflowPolicy,
};

use super::access::role_of;
use super::network_lists::target_of;
use super::{Writer, text};
use crate::problem::{Code, Problem};
use crate::settings::{Key, Topic};

impl Writer<'_> {
    pub(super) async fn remove(&mut self, key: &Key) -> Result<(), Problem> {
        // It may have gone with something else.
        if !self.stored.contains_key(key) {
            return Ok(());
        }
        if self.plan.prunes {
            self.report_losses(key)?;
        }
        let name = key.name().to_owned();
        let command = match key.kind().topic {
            Topic::Config | Topic::Queue => return Ok(()),
            Topic::Repo => {
                let id = self.repo_id(key)?;
                return Box::pin(self.commit_and_remove_webhook(key, RemoveRepo { id }.into())).await;
            }
            Topic::WorkflowPolicy => RemoveWorkflowPolicy { repos: name }.into(),
            Topic::NetworkList => {
                ChangeNetworkList { target: target_of(key)?, change: ListChange::Remove }.into()
            }
            Topic::Pool => RemovePool { name, is_forced: false }.into(),
            Topic::Connection => {
                self.check_connection_is_unused(&name)?;
                self.warn(key, ["its people and their tokens are removed with it"]);
                RemoveConnection { name: name.into() }.into()
            }
            Topic::Environment => RemoveEnvironment { repo: self.repo_id(key)?, name }.into(),
            Topic::Variable => DeleteVariable { scope: self.scope(key)?, name }.into(),
            Topic::Secret => DeleteSecret { scope: self.scope(key)?, name }.into(),
            Topic::NotificationRule => RemoveRule { name: self.rule_name(key)? }.into(),
            Topic::Role => {
                let principal =
                    self.queries.resolve_principal("who", key.name_in("roles").unwrap_or_default())?;
                RemoveRole { principal, role: role_of(key)? }.into()
            }
        };
        self.commit(command).await
    }

    /// Reports what reverting the file would not bring back. An outdated or cut-off file looks like any other.
    fn report_losses(&mut self, owner: &Key) -> Result<(), Problem> {
        let topic = owner.kind().topic;
        if !matches!(topic, Topic::Repo | Topic::Environment) {
            return Ok(());
        }
        let is_its_secret =
            |key: &&Key| key.kind().topic == Topic::Secret && key.path().starts_with(owner.path());
        let secrets = self.stored.keys().filter(is_its_secret).count();
        if secrets > 0 {
            let sentence = format!("removing {owner} deletes {}", count(secrets, "secret"));
            self.report.lifted_protections.push(sentence);
        }
        // A repository that is added again is a new one.
        if topic == Topic::Repo
            && self.queries.repo(self.repo_id(owner)?).is_some_and(|repo| repo.next_number > 1)
        {
            let sentence =
                format!("removing {owner} detaches its runs for good, and stops its waiting deployments");
            self.report.lifted_protections.push(sentence);
        }
        Ok(())
    }

    fn check_connection_is_unused(&self, name: &str) -> Result<(), Problem> {
        let is_its =
            |who: &str| who.trim_start_matches("group:").split_once(':').is_some_and(|(of, _)| of == name);
        // All else that the plan removes is gone by now.
        for (key, values) in &self.stored {
            let reviewers = values.get("reviewers").and_then(Value::as_array).into_iter().flatten();
            let mut principals = reviewers.filter_map(Value::as_str).chain(key.name_in("roles"));
            if text(values, "connection") == Some(name) || principals.any(is_its) {
                return Err(Problem::new(
                    Code::Conflict,
                    format!("cannot remove it, because {key} needs it"),
                ));
            }
        }
        Ok(())
    }
}
