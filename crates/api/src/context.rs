//! The context of an authenticated request: resolves path parameters, and proposes commands as the caller.

use std::sync::Arc;

use domain::{
    AttemptId, Authority, Command, JobId, NodeId, PersonId, Reply, RepoId, RepoName, Right, RunId, RunKey,
    Subject, ValueScope, lifted_protections,
};

use crate::auth::Caller;
use crate::problem::{Code, OrProblem as _, Problem, expect_done};
use crate::query::Queries;
use crate::request::Request;
use crate::services::Api;
use api_model::{KEEP_HEADER, KEEP_PROTECTIONS};

pub(crate) struct Context<'a> {
    pub(crate) api: &'a Arc<Api>,
    pub(crate) caller: &'a Caller,
    pub(crate) request: &'a mut Request,
    /// The right that the caller needs for the repository in the path. None if it is enough that it is public.
    pub(crate) needed: Option<Right>,
    /// See [`Queries::pinned_to`].
    pub(crate) pinned: Option<Queries>,
}

impl Context<'_> {
    /// Returns a snapshot of the state, as the caller may see it. It has the run or the delivery that the path names.
    pub(crate) fn queries(&self) -> Queries {
        self.pinned.clone().unwrap_or_else(|| self.api.queries(Some(self.caller)))
    }

    /// See [`Api::queries_catching_up`]. What is pinned has ended, so waiting would not change it.
    pub(crate) async fn queries_catching_up(
        &self,
        is_present: impl Fn(&Queries) -> bool,
    ) -> Result<Queries, Problem> {
        match &self.pinned {
            Some(pinned) => Ok(pinned.clone()),
            None => self.api.queries_catching_up(self.caller, is_present).await,
        }
    }

    /// Returns whether the caller may see a subject. Catches up with the leader before it answers no, because
    /// the subject may be new.
    pub(crate) async fn can_see(&self, subject: Subject) -> Result<bool, Problem> {
        let is_visible = |queries: &Queries| queries.can_see(subject);
        Ok(is_visible(&self.queries_catching_up(is_visible).await?))
    }

    /// Proposes a command as the caller, and waits until this node has applied it. See [`Api::propose_and_apply`].
    pub(crate) async fn propose_and_apply(&self, command: Command) -> Result<Reply, Problem> {
        if self.request.headers.get(KEEP_HEADER).is_some_and(|value| value == KEEP_PROTECTIONS) {
            self.check_protections(&command).await?;
        }
        // Bringing an old run back is too much work for a command that is refused.
        if let (Some(old), Authority::Person(right, subject)) = (&self.pinned, command.authority()) {
            old.require(right, subject)?;
            let (reply, _) = old.try_command(self.api.store.view().current().index + 1, command.clone());
            if matches!(reply, Reply::Refused(_)) {
                return Ok(reply);
            }
        }
        let propose = |command| self.api.propose_and_apply(self.caller, command);
        match command.authority() {
            Authority::Person(_, Subject::Run(run)) => {
                Box::pin(self.api.with_run_in_state(run, || propose(command.clone()))).await
            }
            _ => propose(command).await,
        }
    }

    /// Tries a command on a copy of the state, and fails if it lifts a protection there.
    async fn check_protections(&self, command: &Command) -> Result<(), Problem> {
        if !matches!(command.authority(), Authority::Person(Right::Admin, _)) {
            return Ok(());
        }
        // Another node may just have added the protection.
        self.api.store.linearizable().await.or_problem()?;
        let current = self.api.store.view().current();
        let before = Queries::new(Arc::clone(&current.state), Some(self.caller.token));
        let lifted =
            lifted_protections(&current.state, &before.try_command(current.index + 1, command.clone()).1);
        if lifted.is_empty() { Ok(()) } else { Err(Problem::new(Code::LiftsProtection, lifted.join("; "))) }
    }

    /// Like [`Self::propose_and_apply`], for a command that replies `Done`.
    pub(crate) async fn commit(&self, command: Command) -> Result<(), Problem> {
        expect_done(self.propose_and_apply(command).await?)
    }

    /// Proposes a command without waiting for this node to apply it.
    pub(crate) async fn propose(&self, command: Command) -> Result<Reply, Problem> {
        Ok(self.api.store.on_behalf_of(&self.caller.bearer).propose(command).await.or_problem()?.reply)
    }

    pub(crate) fn path_repo(&self) -> Result<RepoId, Problem> {
        self.repo(&self.request.path_param("repo")?)
    }

    /// Finds a repository, and checks that the caller has the operation's right for it.
    pub(crate) fn repo(&self, name: &RepoName) -> Result<RepoId, Problem> {
        let id = self.queries().resolve_repo(name)?;
        self.needed
            .map_or(Ok(()), |needed| self.api.require(self.caller, needed, Subject::Repo(id)))
            .map(|()| id)
    }

    /// Reads the scope of secrets and variables: a repository or a name prefix followed by `*` from the path, and an
    /// environment from the query.
    pub(crate) fn value_scope(&self) -> Result<ValueScope, Problem> {
        let environment = self.request.param::<String>("environment")?;
        let Some(prefix) = self.request.path_values.get("repo").strip_suffix('*') else {
            return Ok(ValueScope::in_repo(self.path_repo()?, environment));
        };
        if format!("{prefix}x").parse::<RepoName>().is_err() {
            return Err(Problem::invalid(
                "repo",
                "expected a name such as acme/web, or a prefix such as acme/*",
            ));
        }
        if environment.is_some() {
            return Err(Problem::invalid("environment", "a name prefix has no environments"));
        }
        if !self.queries().has_right_for_prefix(self.needed.unwrap_or(Right::Read), prefix) {
            let why = format!(
                "this needs a role or token for all of {prefix}*, which only an administrator can give"
            );
            return Err(Problem::new(Code::Forbidden, why));
        }
        Ok(ValueScope::Prefix(prefix.to_owned()))
    }

    /// Returns the caller's person. Fails for a service token.
    pub(crate) fn person(&self) -> Result<PersonId, Problem> {
        let why = "this is only for people, and the token is a service token; sign in with `troupe login`";
        self.caller.person.as_ref().map(|(id, _)| *id).ok_or_else(|| Problem::new(Code::Forbidden, why))
    }

    pub(crate) async fn path_run(&self) -> Result<RunId, Problem> {
        let key: RunKey = self.request.path_param("run")?;
        match &self.pinned {
            Some(pinned) => pinned.find_run(key).ok_or_else(|| Problem::not_found("run", &key)),
            None => Box::pin(self.api.resolve_run(self.caller, key)).await,
        }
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
