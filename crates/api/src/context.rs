//! The context of an authenticated request: resolves path parameters, and proposes commands as the caller.

use std::sync::Arc;

use domain::{AttemptId, Command, JobId, NodeId, Reply, RepoId, RunId, Subject};

use crate::auth::Caller;
use crate::problem::{Problem, expect_done};
use crate::query::Queries;
use crate::request::Request;
use crate::services::Api;

pub(crate) struct Context<'a> {
    pub(crate) api: &'a Arc<Api>,
    pub(crate) caller: &'a Caller,
    pub(crate) request: &'a mut Request,
}

impl Context<'_> {
    /// Returns a snapshot of the current state, as the caller may see it.
    pub(crate) fn queries(&self) -> Queries {
        self.api.queries(Some(self.caller))
    }

    /// Returns whether the caller may see a subject. Catches up with the leader before it answers no, because
    /// the subject may be new.
    pub(crate) async fn can_see(&self, subject: Subject) -> Result<bool, Problem> {
        let is_visible = |queries: &Queries| queries.can_see(subject);
        Ok(is_visible(&self.api.queries_catching_up(self.caller, is_visible).await?))
    }

    /// Proposes a command as the caller, and waits until this node has applied it. See [`Api::propose_and_apply`].
    pub(crate) async fn propose_and_apply(&self, command: Command) -> Result<Reply, Problem> {
        self.api.propose_and_apply(self.caller, command).await
    }

    /// Like [`Self::propose_and_apply`], for a command that replies `Done`.
    pub(crate) async fn commit(&self, command: Command) -> Result<(), Problem> {
        expect_done(self.propose_and_apply(command).await?)
    }

    /// Proposes a command without waiting for this node to apply it.
    pub(crate) async fn propose(&self, command: Command) -> Result<Reply, Problem> {
        Ok(self.api.store.on_behalf_of(&self.caller.bearer).propose(command).await?.reply)
    }

    pub(crate) fn path_repo(&self) -> Result<RepoId, Problem> {
        self.queries().resolve_repo(&self.request.path_param("repo")?)
    }

    pub(crate) async fn path_run(&self) -> Result<RunId, Problem> {
        self.api.resolve_run(self.caller, self.request.path_param("run")?).await
    }

    pub(crate) fn path_job(&self) -> Result<JobId, Problem> {
        self.queries().resolve_job(self.request.path_values.get("job"))
    }

    pub(crate) fn path_attempt(&self) -> Result<AttemptId, Problem> {
        let id = AttemptId { job: self.path_job()?, number: self.request.path_param("number")? };
        self.queries().attempt(id).map(|_| id).ok_or_else(|| Problem::not_found("attempt", &id))
    }

    pub(crate) fn path_node(&self) -> Result<NodeId, Problem> {
        self.queries().resolve_node(self.request.path_values.get("node"))
    }
}
