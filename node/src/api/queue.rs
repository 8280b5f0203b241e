//! Shows the queue, and explains why jobs wait or would wait. Changes nothing.

use std::sync::Arc;
use std::time::Duration;

use actors::gateway;
use domain::{Absences, ClusterState, JobId, NewJob, Release, RepoId, RepoName, Waits};
use raft_store::ProposeError;
use tokio::sync::Semaphore;
use warp::http::StatusCode;

use super::dto::{PlanView, QueueView, WhyView};
use super::page::Wanted;
use super::problem::Problem;
use super::request::{self, Request};
use super::routes::Api;
use super::{Answer, json, new_run, now, scan};

const LEADER_TIMEOUT: Duration = Duration::from_secs(1);
/// Few questions go to the leader at once, because heartbeats count towards the same limit of the gateway.
static QUESTIONS: Semaphore = Semaphore::const_new(8);

impl Api {
    /// Asks the leader which nodes get no jobs now. Empty without an answer: the state explains most waits.
    pub(crate) async fn absences(&self) -> Absences {
        let Some(leader) = self.store.live_leader() else { return Absences::new() };
        let call = async {
            let _permit = QUESTIONS.acquire().await;
            self.gateway.call(leader, gateway::Request::Absences).await
        };
        match tokio::time::timeout(LEADER_TIMEOUT, call).await {
            Ok(Ok(gateway::Answer::Absences(absences))) => absences,
            _ => Absences::new(),
        }
    }

    /// None if the job does not exist.
    pub(crate) async fn why(&self, state: &Arc<ClusterState>, id: JobId) -> Result<Option<WhyView>, Problem> {
        let absences = if state.turn_of(id).is_some() { self.absences().await } else { Absences::new() };
        scan(state, move |state| WhyView::of(state, &Waits::with_absences(state, now(), absences), id)).await
    }
}

pub(super) async fn get(api: &Api, request: &Request) -> Answer {
    let limit = Wanted::<JobId>::of(request)?.limit;
    let absences = api.absences().await;
    let queue = scan(&api.store.state(), move |state| QueueView::of(state, now(), absences, limit)).await?;
    json(StatusCode::OK, &queue)
}

pub(super) async fn why(api: &Api, request: &Request) -> Answer {
    let id: JobId = super::runs::job_named(api, request)?;
    // The job may have been submitted a moment ago.
    if !api.store.state().jobs.contains(&id) {
        api.store.linearizable().await?;
    }
    let why = api.why(&api.store.state(), id).await?;
    json(StatusCode::OK, &why.ok_or_else(|| Problem::not_found("job", &id))?)
}

pub(super) async fn plan(api: &Api, request: &mut Request) -> Answer {
    let body = request.bytes(api.http.max_body_bytes, api.http.body_timeout()).await?;
    let job = new_run(request::json(&body)?)?.jobs.remove(0);
    let state = api.store.state();
    let find = |name| {
        state.find_repo(&name).map(|(id, _)| id).ok_or_else(|| Problem::not_found("repository", &name))
    };
    let repo = request.param::<RepoName>("repo")?.map(find).transpose()?;
    let refusal = check_accepted(api, &state, repo, &job).err().map(|problem| problem.detail);
    let absences = api.absences().await;
    let plan = scan(&state, move |state| {
        let explanation = Waits::with_absences(state, now(), absences).explain_new(repo, &job);
        PlanView::of(state, explanation, job.priority, refusal)
    });
    json(StatusCode::OK, &plan.await?)
}

fn check_accepted(
    api: &Api,
    state: &ClusterState,
    repo: Option<RepoId>,
    job: &NewJob,
) -> Result<(), Problem> {
    if job.requirements.is_some() && state.release < Release::SECOND {
        return Err(ProposeError::NotYet { needed: Release::SECOND, release: state.release }.into());
    }
    api.admit()?;
    Ok(state.check_open_limits(repo, 1)?)
}
