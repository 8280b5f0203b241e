//! Stores pools, and the policies for the queue and for workflows.

use std::sync::Arc;

use state_machine::{PutPolicy, PutWorkflowPolicy};

use super::{Writer, text, to_request};
use crate::dto::{QueuePolicy, WorkflowLimits};
use crate::operations::{policy, pools};
use crate::problem::{Code, Problem};
use crate::query::Queries;
use crate::settings::{Key, Topic, Values, catalog, to_document};

impl Writer<'_> {
    pub(super) async fn put_pool(&mut self, key: &Key, values: Values) -> Result<(), Problem> {
        if let Some(provider) = text(&values, "provider")
            && let Err(why) = self.call.api.providers.check(provider).await
        {
            self.report_missing(key, "provider", &why.to_string());
            return Ok(());
        }
        let command = pools::put_command(self.call.api, key.name().to_owned(), to_request(values)?).await?;
        self.commit(command.into()).await
    }

    pub(super) async fn put_workflow_policy(&mut self, key: &Key, values: Values) -> Result<(), Problem> {
        let policy = Arc::new(to_request::<WorkflowLimits>(values)?.try_into()?);
        self.warn_if_no_repo_matches(key);
        self.commit(PutWorkflowPolicy { repos: key.name().to_owned(), policy }.into()).await
    }

    /// For a setting that is named after a repository or a prefix.
    pub(super) fn warn_if_no_repo_matches(&mut self, key: &Key) {
        let repos = key.name().to_owned();
        let mut coming = self.plan.listed.keys().filter(|key| key.kind().topic == Topic::Repo);
        if !coming.any(|repo| domain::names::matches(&repos, repo.name())) {
            self.warn(key, self.queries.unmatched_patterns(std::slice::from_ref(&repos)));
        }
    }

    /// Stores and removes all tables of the queue with one command, because they are checked against each other.
    pub(super) async fn put_queue_policy(&mut self) -> Result<(), Problem> {
        // A rename can leave a policy that would be refused. That must not stop the other settings.
        let is_of_queue = |key: &&Key| key.kind().topic == Topic::Queue;
        let mut listed = self.plan.listed.keys().filter(is_of_queue);
        if listed.all(|key| self.is_stored(key, &self.wanted(key)))
            && !self.plan.removals.iter().any(|key| is_of_queue(&key))
        {
            return Ok(());
        }

        let keys = self.stored.keys().chain(self.plan.listed.keys());
        let kept = keys.filter(|key| is_of_queue(key) && !self.plan.removals.contains(key));
        let mut document = to_document(kept.map(|key| (key.clone(), self.wanted(key))).collect());
        let input: QueuePolicy = serde_json::from_value(document.remove("queue").unwrap_or_default())
            .map_err(Problem::internal)?;
        let policy = input.to_policy().map_err(|error| Problem {
            field: Some(error.key().map_or_else(|| "queue".to_owned(), |key| format!("queue.{key}"))),
            ..Problem::new(Code::Invalid, format!("queue: {error}"))
        })?;
        self.commit(PutPolicy { policy: Arc::new(policy) }.into()).await
    }

    /// Call it last, because the policy may name repositories and pools that are added after it.
    pub(super) fn warn_of_queue_policy(&mut self, before: &Queries) {
        let view = self.queries.policy_view();
        if view != before.policy_view()
            && let Ok(stored) = view.to_policy()
        {
            self.warn(&Key::new(&catalog::QUEUE, &[]), policy::warnings(&self.queries, &stored));
        }
    }
}
