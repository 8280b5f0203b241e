//! Submits, controls, reruns and watches runs.

use std::convert::Infallible;

use domain::{
    Action, ClusterState, Command, Container, JobId, JobSpec, NewJob, NewRun, Release, Reply, RerunJobs,
    RerunScope, Resources, RunId, RunKey, SpecBytes, StepSpec, limits,
};
use sha2::{Digest, Sha256};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use warp::Reply as _;
use warp::http::StatusCode;

use super::auth::Caller;
use super::dto::names::{RERUN_JOBS, check_labels};
use super::dto::{
    Approving, Cancelling, MAX_CPU_MILLIS, MAX_IMAGE_BYTES, MAX_MEMORY_MIB, MAX_NAME_BYTES, MAX_PRIORITY,
    MAX_TIMEOUT_SECONDS, MIN_CPU_MILLIS, MIN_MEMORY_MIB, Pausing, Resuming, RunMade, RunView, Submit,
};
use super::problem::{Code, Problem};
use super::request::{self, Request};
use super::routes::Api;
use super::{Answer, json, now, stream_interrupted, unexpected};

/// The run in a request's path.
pub(super) async fn named(api: &Api, request: &Request) -> Result<RunId, Problem> {
    id_of(api, request.id("run")?).await
}

/// The job in the request's path.
pub(super) fn job_named(api: &Api, request: &Request) -> Result<JobId, Problem> {
    job_of(api, &request.id::<String>("job")?)
}

/// Reads `RUN.INDEX`, where the run may be a number.
fn job_of(api: &Api, text: &str) -> Result<JobId, Problem> {
    match text.split_once('.').map(|(run, index)| (run.parse(), index.parse())) {
        Some((Ok(key @ RunKey::Number(_)), Ok(index))) => {
            let run = api.store.state().find_run(key).ok_or_else(|| Problem::not_found("job", &text))?;
            Ok(JobId { run, index })
        }
        _ => text.parse().map_err(|error| Problem::invalid("job", error)),
    }
}

/// A number names the latest rerun, so this node first applies everything that is committed.
pub(crate) async fn id_of(api: &Api, key: RunKey) -> Result<RunId, Problem> {
    if matches!(key, RunKey::Number(_)) {
        api.store.linearizable().await?;
    }
    api.store.state().find_run(key).ok_or_else(|| Problem::not_found("run", &key))
}

pub(super) async fn get(api: &Api, request: &Request) -> Answer {
    json(StatusCode::OK, &known(api, named(api, request).await?).await?)
}

/// Finds a run. It may have been created through another node a moment ago, so before answering 404, this
/// node applies everything that was committed when the request arrived.
pub(super) async fn known(api: &Api, key: RunId) -> Result<RunView, Problem> {
    if let Some(view) = view(&api.store.state(), key) {
        return Ok(view);
    }
    api.store.linearizable().await?;
    view(&api.store.state(), key).ok_or_else(|| Problem::not_found("run", &key))
}

fn view(state: &ClusterState, id: RunId) -> Option<RunView> {
    state.runs.get(&id).map(|run| RunView::full(state, id, run))
}

/// Annotations are left out, because events are sent often.
fn view_of_event(state: &ClusterState, id: RunId) -> Option<RunView> {
    state.runs.get(&id).map(|run| RunView::with_jobs(state, id, run))
}

pub(super) async fn submit(api: &Api, caller: &Caller, request: &mut Request) -> Answer {
    let body = request.bytes(api.http.max_body_bytes, api.http.body_timeout()).await?;
    let key = request.idempotency_key(caller.token)?;
    let wanted: Submit = request::json(&body)?;
    api.has_room()?;
    // The image is only a hint for the planner, and must not make the submit wait for an upgrade.
    let image = workflow::image_hint(&wanted.image).filter(|_| api.store.state().release >= Release::SECOND);
    let mut run = new_run(wanted)?;
    run.jobs[0].image = image.into();
    let command = Command::SubmitRun {
        key,
        digest: Sha256::digest(&body).into(),
        sender: caller.sender(),
        run,
        max_open_jobs: api.max_open_jobs(),
    };
    made(api.propose(caller, command).await?)
}

fn made(reply: Reply) -> Answer {
    match reply {
        Reply::Run { id, number, duplicate } => {
            let status = if duplicate { StatusCode::OK } else { StatusCode::CREATED };
            json(status, &RunMade { id: id.to_string(), number, duplicate })
        }
        other => Err(unexpected(other)),
    }
}

/// Checks a submit and converts it to a run of one job, with a new id.
pub(crate) fn new_run(wanted: Submit) -> Result<NewRun, Problem> {
    check(&wanted)?;
    let requirements = wanted.requirements()?.stored();
    let name = if wanted.name.is_empty() { "ad hoc".to_owned() } else { wanted.name };
    let step = StepSpec {
        name: "script".to_owned(),
        action: Action::Run { script: wanted.script, shell: String::new(), working_directory: String::new() },
        ..StepSpec::default()
    };
    let spec = JobSpec {
        container: Container { image: wanted.image, ..Container::default() },
        env: wanted.env.into_iter().collect(),
        timeout_seconds: wanted.timeout_seconds,
        steps: vec![step],
        artifacts: wanted.artifacts,
        ..JobSpec::default()
    };
    let bytes = codec::encode(&spec).map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
    if bytes.len() > limits::MAX_AD_HOC_BYTES {
        let detail =
            format!("the job takes {} bytes, the limit is {}", bytes.len(), limits::MAX_AD_HOC_BYTES);
        return Err(Problem::new(Code::TooLarge, detail));
    }
    let job = NewJob {
        name: name.clone(),
        labels: wanted.labels.into_iter().collect(),
        resources: Resources { cpu_millis: wanted.cpu_millis, memory_mib: wanted.memory_mib },
        priority: wanted.priority,
        requirements,
        ..NewJob::named("job")
    };
    let id = RunId::from_parts(now(), rand::random());
    Ok(NewRun {
        id,
        name,
        title: String::new(),
        path: String::new(),
        jobs: vec![job],
        specs: vec![SpecBytes(bytes.into())],
        concurrency: None,
        error: None,
        warnings: Default::default(),
        actions: Default::default(),
    })
}

fn check(wanted: &Submit) -> Result<(), Problem> {
    let fail = |field: &str, why: &str| Err(Problem::invalid(field, why));
    if wanted.script.trim().is_empty() {
        return fail("script", "must not be empty");
    }
    if !(-MAX_PRIORITY..=MAX_PRIORITY).contains(&wanted.priority) {
        return fail("priority", "expected -100 to 100");
    }
    if !(1..=MAX_TIMEOUT_SECONDS).contains(&wanted.timeout_seconds) {
        return fail("timeout_seconds", "expected 1 to 604800 (7 days)");
    }
    if !(MIN_CPU_MILLIS..=MAX_CPU_MILLIS).contains(&wanted.cpu_millis) {
        return fail("cpu_millis", "expected 100 to 256000");
    }
    if !(MIN_MEMORY_MIB..=MAX_MEMORY_MIB).contains(&wanted.memory_mib) {
        return fail("memory_mib", "expected 16 to 4194304 (4 TiB)");
    }
    if wanted.name.len() > MAX_NAME_BYTES || wanted.name.contains(char::is_control) {
        return fail("name", "expected at most 200 bytes without control characters");
    }
    if wanted.image.len() > MAX_IMAGE_BYTES
        || wanted.image.starts_with('-')
        || wanted.image.contains(char::is_whitespace)
    {
        return fail("image", "expected at most 512 bytes without spaces or a leading -");
    }
    if wanted
        .env
        .iter()
        .any(|(key, value)| key.is_empty() || key.contains(['=', '\0']) || value.contains('\0'))
    {
        return fail("env", "names must not be empty or contain =, and nothing may contain NUL");
    }
    workflow::check_artifacts(&wanted.artifacts).map_err(|why| Problem::invalid("artifacts", why))?;
    storage::artifacts::check(&wanted.artifacts).map_err(|error| Problem::invalid("artifacts", error))?;
    check_labels(&wanted.labels).map_err(|why| Problem::invalid("labels", why))
}

pub(super) async fn cancel(api: &Api, caller: &Caller, request: &Request) -> Answer {
    let run: RunId = named(api, request).await?;
    let force = request.param("force")?.unwrap_or(false);
    match api.change(caller, Command::CancelRun { run, force }).await? {
        Reply::Done => json(StatusCode::ACCEPTED, &Cancelling { cancelling: run.to_string() }),
        other => Err(unexpected(other)),
    }
}

pub(super) async fn pause(api: &Api, caller: &Caller, request: &Request) -> Answer {
    let run: RunId = named(api, request).await?;
    match api.change(caller, Command::PauseRun { run, sender: caller.sender() }).await? {
        Reply::Done => json(StatusCode::ACCEPTED, &Pausing { pausing: run.to_string() }),
        other => Err(unexpected(other)),
    }
}

pub(super) async fn resume(api: &Api, caller: &Caller, request: &Request) -> Answer {
    let run: RunId = named(api, request).await?;
    match api.change(caller, Command::ResumeRun { run }).await? {
        Reply::Done => json(StatusCode::ACCEPTED, &Resuming { resuming: run.to_string() }),
        other => Err(unexpected(other)),
    }
}

pub(super) async fn approve(api: &Api, caller: &Caller, request: &Request) -> Answer {
    let run: RunId = named(api, request).await?;
    match api.change(caller, Command::ApproveRun { run, sender: caller.sender() }).await? {
        Reply::Done => json(StatusCode::ACCEPTED, &Approving { approving: run.to_string() }),
        other => Err(unexpected(other)),
    }
}

pub(super) async fn rerun(api: &Api, caller: &Caller, request: &Request) -> Answer {
    let of: RunId = named(api, request).await?;
    let key = request.idempotency_key(caller.token)?;
    let (scope, sender) = (rerun_scope(api, request, of)?, caller.sender());
    api.admit()?;
    let id = RunId::from_parts(now(), rand::random());
    let command = match scope {
        None => Command::Rerun { id, of, sender, key },
        Some(scope) => RerunJobs { id, of, scope, sender, key }.into(),
    };
    made(api.change(caller, command).await?)
}

/// None if all jobs are to run again.
fn rerun_scope(api: &Api, request: &Request, of: RunId) -> Result<Option<RerunScope>, Problem> {
    let job = request.param::<String>("job")?.map(|text| job_of(api, &text)).transpose()?;
    match (request.choice("jobs", &RERUN_JOBS)?, job) {
        (Some(_), Some(_)) => Err(Problem::invalid("job", "cannot be combined with jobs")),
        (_, Some(job)) if job.run != of => {
            Err(Problem::invalid("job", format!("{job} is not a job of run {of}")))
        }
        (_, Some(job)) => Ok(Some(RerunScope::Job(job.index))),
        (jobs, None) => Ok((jobs == Some("failed")).then_some(RerunScope::Failed)),
    }
}

/// Sends the run's state now and after each change, until the run or the token ends. Event ids are log
/// indices. Each event has the complete state, so a client that reconnects has missed nothing after the first
/// one.
pub(super) async fn events(api: &Api, caller: &Caller, request: &Request) -> Answer {
    let key: RunId = named(api, request).await?;
    let mut last = RunView { annotations: Vec::new(), ..known(api, key).await? };
    let (sender, receiver) = mpsc::channel::<Result<warp::sse::Event, Infallible>>(16);
    let mut applied = api.store.applied();
    let (store, stream_interrupted) = (api.store.clone(), stream_interrupted(api, caller));
    let feed = async move {
        let mut index = *applied.borrow_and_update();
        loop {
            let Ok(event) = warp::sse::Event::default().id(index.to_string()).event("run").json_data(&last)
            else {
                return;
            };
            if sender.send(Ok(event)).await.is_err() || last.outcome.is_some() {
                return;
            }
            last = loop {
                tokio::select! {
                    () = sender.closed() => return,
                    changed = applied.changed() => if changed.is_err() { return },
                }
                index = *applied.borrow_and_update();
                match view_of_event(&store.state(), key) {
                    Some(next) if next != last => break next,
                    Some(_) => {}
                    None => return,
                }
            };
        }
    };
    api.tasks.spawn(async move {
        tokio::select! {
            () = stream_interrupted => {}
            () = feed => {}
        }
    });
    let events = warp::sse::keep_alive().stream(ReceiverStream::new(receiver));
    Ok(warp::sse::reply(events).into_response())
}
