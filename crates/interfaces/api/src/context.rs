//! The context of an authenticated request: resolves path parameters, and proposes commands as the caller.

use std::sync::Arc;

use cluster_state::ValueScope;
use domain::{AttemptId, JobId, NodeId, PersonId, Reply, RepoId, RepoName, Right, RunId, Subject};
use state_machine::{Authority, Command};

use crate::auth::Caller;
use crate::declaration::QueryParam;
use crate::problem::{Code, OrProblem as _, Problem, expect_done};
use crate::query::{Named, Queries, RunQueries, Runs};
use crate::request::Request;
use crate::services::Api;
use api_model::{KEEP_HEADER, KEEP_PROTECTIONS};

pub(crate) struct Context<'a> {
    pub(crate) api: &'a Arc<Api>,
    pub(crate) caller: &'a Caller,
    pub(crate) request: &'a mut Request,
    /// The right that the caller needs for the repository in the path. None if it is enough that it is public.
    pub(crate) needed: Option<Right>,
}

impl Context<'_> {
    /// Returns a snapshot of the state, as the caller may see it.
    pub(crate) fn queries(&self) -> Queries {
        self.api.queries(Some(self.caller))
    }

    pub(crate) fn runs(&self) -> Runs<'_> {
        self.queries().runs(self.api)
    }

    /// Proposes a command as the caller, and waits until this node has applied it. See [`Api::propose_and_apply`].
    pub(crate) async fn propose_and_apply(&self, command: Command) -> Result<Reply, Problem> {
        if self.request.headers.get(KEEP_HEADER).is_some_and(|value| value == KEEP_PROTECTIONS) {
            self.check_protections(&command).await?;
        }
        // Bringing an old run back is too much work for a command that is refused.
        if let Some(refusal) = Box::pin(self.runs().refusal_if_old(&command)).await? {
            return Ok(refusal);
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
        let (queries, index) = self.api.store.queries_with_index(self.caller.token);
        let lifted = queries.lifted_protections(index + 1, command.clone());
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

    /// Reads the scope of secrets and variables: a repository or a name prefix followed by `*` from the path,
    /// narrowed to `environment`.
    pub(crate) fn value_scope(&self, environment: Option<String>) -> Result<ValueScope, Problem> {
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

    /// See [`Runs::resolve_run`].
    pub(crate) async fn path_run(&self) -> Result<(RunId, RunQueries), Problem> {
        self.runs().resolve_run(self.request.path_param("run")?).await
    }

    /// See [`Runs::resolve_job`].
    pub(crate) async fn path_job(&self) -> Result<(JobId, RunQueries), Problem> {
        self.runs().resolve_job(self.request.path_values.get("job")).await
    }

    /// Like [`Self::path_job`], but catches up with the leader if `is_current` returns false.
    pub(crate) async fn path_job_catching_up(
        &self,
        is_current: impl Fn(&RunQueries, JobId) -> bool,
    ) -> Result<(JobId, RunQueries), Problem> {
        let (id, queries) = self.path_job().await?;
        let queries =
            queries.runs(self.api).find_catching_up(id.run.into(), |queries| is_current(queries, id)).await?;
        Ok((id, queries))
    }

    /// Returns the job for a command. Fails with 404 if it is hidden, so that no refusal reveals it.
    pub(crate) async fn visible_path_job(&self) -> Result<JobId, Problem> {
        let is_visible = |queries: &RunQueries, id: JobId| queries.may_name(Named::from(id.run));
        let (id, queries) = self.path_job_catching_up(is_visible).await?;
        if is_visible(&queries, id) { Ok(id) } else { Err(Problem::not_found("job", &id)) }
    }

    /// Finds the job that a query parameter names.
    pub(crate) async fn query_job(&self, job: &QueryParam<'_, String>) -> Result<Option<JobId>, Problem> {
        let Some(text) = job.text() else { return Ok(None) };
        let (id, _) = self.runs().resolve_job(&text).await?;
        Ok(Some(id))
    }

    pub(crate) async fn path_attempt(&self) -> Result<(AttemptId, RunQueries), Problem> {
        let (job, queries) = self.path_job().await?;
        let id = AttemptId { job, number: self.request.path_param("number")? };
        // Behind a load balancer, the caller may know the attempt from a node that is further ahead.
        let is_known = |queries: &RunQueries| queries.attempt(id).is_some();
        let queries = if is_known(&queries) {
            queries
        } else {
            queries.runs(self.api).find_catching_up(job.run.into(), is_known).await?
        };
        queries.attempt(id).ok_or_else(|| Problem::not_found("attempt", &id))?;
        Ok((id, queries))
    }

    pub(crate) fn path_node(&self) -> Result<NodeId, Problem> {
        self.queries().resolve_node(self.request.path_values.get("node"))
    }
}
