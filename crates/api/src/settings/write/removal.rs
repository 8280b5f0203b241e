//! Removes settings.

use common::text::count;
use domain::{ListChange, RepoId};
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
        if self.plan.prunes && matches!(key.kind().topic, Topic::Repo | Topic::Environment) {
            self.report_pruned_secrets(key);
        }
        let name = key.name().to_owned();
        let release = self.queries.release();
        let command = match key.kind().topic {
            Topic::Edition | Topic::Queue => return Ok(()),
            Topic::Repo => {
                let id = self.repo_id(key)?;
                self.report_pruned_runs(key, id);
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
            Topic::Variable => DeleteVariable { scope: self.scope(key)?, name }.for_release(release),
            Topic::Secret => DeleteSecret { scope: self.scope(key)?, name }.for_release(release),
            Topic::NotificationRule => RemoveRule { name: self.rule_name(key)? }.into(),
            Topic::Role => {
                let principal =
                    self.queries.resolve_principal("who", key.name_in("roles").unwrap_or_default())?;
                RemoveRole { principal, role: role_of(key)? }.into()
            }
        };
        self.commit(command).await
    }

    /// No file can bring a secret back, and an outdated or cut-off file looks like any other.
    fn report_pruned_secrets(&mut self, owner: &Key) {
        let is_its_secret =
            |key: &&Key| key.kind().topic == Topic::Secret && key.path().starts_with(owner.path());
        let number = self.stored.keys().filter(is_its_secret).count();
        if number > 0 {
            self.report
                .lifted_protections
                .push(format!("removing {owner} deletes {}", count(number, "secret")));
        }
    }

    /// A repository that is added again is a new one, so reverting the file does not bring its runs back.
    fn report_pruned_runs(&mut self, key: &Key, id: RepoId) {
        if self.plan.prunes && self.queries.repo(id).is_some_and(|repo| repo.next_number > 1) {
            let sentence =
                format!("removing {key} detaches its runs for good, and stops its waiting deployments");
            self.report.lifted_protections.push(sentence);
        }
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
