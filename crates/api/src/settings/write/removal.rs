//! Removes settings.

use state_machine::{
    DeleteSecret, DeleteVariable, RemoveConnection, RemoveEnvironment, RemovePool, RemoveRepo, RemoveRole,
    RemoveRule, RemoveWorkflowPolicy,
};

use super::access::role_of;
use super::{Writer, text};
use crate::problem::{Code, Problem};
use crate::settings::{Key, Topic};

impl Writer<'_> {
    pub(super) async fn remove(&mut self, key: &Key) -> Result<(), Problem> {
        // It may have gone with something else.
        if !self.stored.contains_key(key) {
            return Ok(());
        }
        let name = key.name().to_owned();
        let release = self.queries.release();
        let command = match key.kind().topic {
            Topic::Edition | Topic::Queue => return Ok(()),
            Topic::Repo => {
                let id = self.repo_id(key)?;
                return Box::pin(self.commit_and_remove_webhook(key, RemoveRepo { id }.into())).await;
            }
            Topic::WorkflowPolicy => RemoveWorkflowPolicy { repos: name }.into(),
            Topic::Pool => RemovePool { name, is_forced: false }.into(),
            Topic::Connection => {
                self.check_connection_is_unused(&name)?;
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

    fn check_connection_is_unused(&self, name: &str) -> Result<(), Problem> {
        for (key, values) in &self.plan.listed {
            let of_role =
                key.name_in("roles").and_then(|who| who.trim_start_matches("group:").split_once(':'));
            if text(values, "connection").or(of_role.map(|(connection, _)| connection)) == Some(name) {
                return Err(Problem::new(
                    Code::Conflict,
                    format!("cannot remove it, because {key} needs it"),
                ));
            }
        }
        Ok(())
    }
}
