//! Submits, controls, reruns and watches runs.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use clock::now;
use cluster_state::RerunScope;
use domain::{
    Action, Container, JobSpec, NewJob, NewRun, Reply, RerunOptions, Resources, RunId, SpecBytes, StepSpec,
    limits,
};
use sha2::{Digest, Sha256};
use state_machine::{Command, StartRerun};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_stream::wrappers::ReceiverStream;
use warp::Reply as _;

use crate::call::Call;
use crate::context::Context;
use crate::dto::names::{RERUN_JOBS, check_labels};
use crate::dto::{
    ApproveReply, CancelReply, CreatedRun, MAX_CPU_MILLIS, MAX_IMAGE_BYTES, MAX_MEMORY_MIB, MAX_NAME_BYTES,
    MAX_PRIORITY, MAX_TIMEOUT_SECONDS, MIN_CPU_MILLIS, MIN_MEMORY_MIB, PauseReply, PrioritizeReply,
    ResumeReply, RunView, Submit,
};
use crate::endpoint::{RawResponse, endpoint};
use crate::problem::{Code, Problem};
use crate::query::{RunQueries, Runs};
use api_model::operations::runs::RERUN_SETUP;
pub use api_model::operations::runs::{
    ApproveRun, CancelRun, GetRun, PauseRun, PrioritizeRun, RerunRun, ResumeRun, SubmitRun, WatchRun,
};

endpoint!(GetRun => get_run);

async fn get_run(call: &Call<'_, GetRun>) -> Result<RunView, Problem> {
    let (_, view) = find_view(call).await?;
    Ok(view)
}

async fn find_view(call: &Context<'_>) -> Result<(RunId, RunView), Problem> {
    let (id, queries) = existing_path_run(call).await?;
    let run = queries.run(id).ok_or_else(|| Problem::not_found("run", &id))?;
    Ok((id, queries.full_run_view(call.api, id, run).await))
}

pub(super) async fn existing_path_run(call: &Context<'_>) -> Result<(RunId, RunQueries), Problem> {
    let (id, queries) = call.path_run().await?;
    Ok((id, find_run(&queries.runs(call.api), id).await?))
}

/// Returns a snapshot that has the run. Catches up with the leader before answering 404, because the run may have
/// been created through another node a moment ago.
pub(super) async fn find_run(runs: &Runs<'_>, id: RunId) -> Result<RunQueries, Problem> {
    let queries = runs.find_catching_up(id.into(), |queries| queries.run(id).is_some()).await?;
    Some(queries).filter(|queries| queries.run(id).is_some()).ok_or_else(|| Problem::not_found("run", &id))
}

endpoint!(SubmitRun => submit_run);

async fn submit_run(call: &mut Call<'_, SubmitRun>) -> Result<CreatedRun, Problem> {
    let body = call.unparsed_body().await?;
    let key = call.request.idempotency_key(call.caller.token)?;
    submit(call, body.parse()?, key, &body.bytes).await
}

/// Submits an ad hoc job. A repeated `key` must come with the same `request`.
pub(super) async fn submit(
    call: &Context<'_>,
    input: Submit,
    key: String,
    request: &[u8],
) -> Result<CreatedRun, Problem> {
    call.api.check_disk_space()?;
    let command = Command::from(state_machine::SubmitRun {
        key,
        digest: Sha256::digest(request).into(),
        sender: call.caller.sender(),
        run: prepare_run(call, input)?,
        max_open_jobs: call.api.max_open_jobs(),
    });
    let created = created_run(call.propose(command).await?)?;

    let why = "all nodes are drained, so the job waits; to end a drain: troupe drain NODE --off";
    Ok(CreatedRun { warning: call.queries().is_drained().then(|| why.to_owned()), ..created })
}

pub(super) fn prepare_run(call: &Context<'_>, mut input: Submit) -> Result<NewRun, Problem> {
    call.queries().spell_like_policy(&mut input.labels);
    let image = workflow::image_hint(&input.image);
    let mut run = new_run(input)?;
    run.jobs[0].image = image.into();
    Ok(run)
}

pub(super) fn created_run(reply: Reply) -> Result<CreatedRun, Problem> {
    match reply {
        Reply::Run { id, number, duplicate } => {
            Ok(CreatedRun { id: id.to_string(), number, duplicate, warning: None })
        }
        other => Err(Problem::unexpected_reply(other)),
    }
}

/// Validates an ad hoc job and converts it to a run with one job and a new id.
pub fn new_run(input: Submit) -> Result<NewRun, Problem> {
    check_submit(&input)?;
    let requirements = input.requirements()?.stored();
    let name = if input.name.is_empty() { "ad hoc".to_owned() } else { input.name };
    let step = StepSpec {
        name: "script".to_owned(),
        action: Action::Run { script: input.script, shell: String::new(), working_directory: String::new() },
        ..StepSpec::default()
    };
    let spec = JobSpec {
        container: Container { image: input.image, ..Container::default() },
        env: input.env.into_iter().collect(),
        timeout_seconds: input.timeout_seconds,
        steps: vec![step],
        artifacts: input.artifacts,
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
        labels: input.labels.into_iter().collect(),
        resources: Resources { cpu_millis: input.cpu_millis, memory_mib: input.memory_mib },
        priority: input.priority,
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
        hints: Default::default(),
    })
}

fn check_submit(input: &Submit) -> Result<(), Problem> {
    let fail = |field: &str, why: &str| Err(Problem::invalid(field, why));
    if input.script.trim().is_empty() {
        return fail("script", "must not be empty");
    }
    if !(-MAX_PRIORITY..=MAX_PRIORITY).contains(&input.priority) {
        return fail("priority", "expected -100 to 100");
    }
    if !(1..=MAX_TIMEOUT_SECONDS).contains(&input.timeout_seconds) {
        return fail("timeout_seconds", "expected 1 to 604800 (7 days)");
    }
    if !(MIN_CPU_MILLIS..=MAX_CPU_MILLIS).contains(&input.cpu_millis) {
        return fail("cpu_millis", "expected 100 to 256000");
    }
    if !(MIN_MEMORY_MIB..=MAX_MEMORY_MIB).contains(&input.memory_mib) {
        return fail("memory_mib", "expected 16 to 4194304 (4 TiB)");
    }
    if input.name.len() > MAX_NAME_BYTES || input.name.contains(char::is_control) {
        return fail("name", "expected at most 200 bytes without control characters");
    }
    if input.image.len() > MAX_IMAGE_BYTES
        || input.image.starts_with('-')
        || input.image.contains(char::is_whitespace)
    {
        return fail("image", "expected at most 512 bytes without spaces or a leading -");
    }
    if input
        .env
        .iter()
        .any(|(key, value)| key.is_empty() || key.contains(['=', '\0']) || value.contains('\0'))
    {
        return fail("env", "names must not be empty or contain =, and nothing may contain NUL");
    }
    workflow::check_artifacts(&input.artifacts).map_err(|why| Problem::invalid("artifacts", why))?;
    storage::artifacts::check(&input.artifacts).map_err(|error| Problem::invalid("artifacts", error))?;
    check_labels(&input.labels).map_err(|why| Problem::invalid("labels", why))
}

endpoint!(CancelRun => cancel_run);

async fn cancel_run(call: &Call<'_, CancelRun>) -> Result<CancelReply, Problem> {
    let (run, _) = call.path_run().await?;
    let force = call.params().force.is_true()?;
    call.commit(Command::from(state_machine::CancelRun { run, force })).await?;
    Ok(CancelReply { cancelling: run.to_string() })
}

endpoint!(PauseRun => pause_run);

async fn pause_run(call: &Call<'_, PauseRun>) -> Result<PauseReply, Problem> {
    let (run, _) = call.path_run().await?;
    call.commit(Command::from(state_machine::PauseRun { run, sender: call.caller.sender() })).await?;
    Ok(PauseReply { pausing: run.to_string() })
}

endpoint!(ResumeRun => resume_run);

async fn resume_run(call: &Call<'_, ResumeRun>) -> Result<ResumeReply, Problem> {
    let (run, _) = call.path_run().await?;
    call.commit(Command::from(state_machine::ResumeRun { run })).await?;
    Ok(ResumeReply { resuming: run.to_string() })
}

endpoint!(PrioritizeRun => prioritize_run);

async fn prioritize_run(call: &Call<'_, PrioritizeRun>) -> Result<PrioritizeReply, Problem> {
    let (run, _) = call.path_run().await?;
    call.commit(Command::from(state_machine::PrioritizeRun { run })).await?;
    Ok(PrioritizeReply { prioritized: run.to_string() })
}

endpoint!(ApproveRun => approve_run);

async fn approve_run(call: &Call<'_, ApproveRun>) -> Result<ApproveReply, Problem> {
    let (run, _) = call.path_run().await?;
    call.commit(Command::from(state_machine::ApproveRun { run, sender: call.caller.sender() })).await?;
    Ok(ApproveReply { approving: run.to_string() })
}

endpoint!(RerunRun => rerun_run);

async fn rerun_run(call: &Call<'_, RerunRun>) -> Result<CreatedRun, Problem> {
    let (of, queries) = call.path_run().await?;
    let key = call.request.idempotency_key(call.caller.token)?;
    let scope = rerun_scope(call, of).await?;
    let sender = call.caller.sender();
    call.api.admit_new_jobs()?;
    let id = RunId::from_parts(now(), rand::random());
    let params = call.params();
    let is_fresh = params.setup.one_of(&RERUN_SETUP)?.is_some();
    let keep_seconds = params.keep_seconds.value()?;
    let debug_seconds = match params.debug.is_true()? {
        true => keep_seconds.or(Some(limits::DEFAULT_KEEP_SECONDS)),
        false if keep_seconds.is_some() => return Err(Problem::invalid("keep_seconds", "needs debug=true")),
        false => None,
    };
    let options = RerunOptions { is_fresh, debug_seconds };
    let rerun = StartRerun { id, of, scope, options, sender, is_from_forge: false, key };

    let may_rerun = queries.has_right_for_run(domain::Right::Submit, of);
    let command = if may_rerun { queries.rerun_command(call.api, rerun).await? } else { rerun.into() };
    created_run(call.propose_and_apply(command).await?)
}

/// Parses the `jobs` and `job` parameters. Returns `None` if all jobs are to run again.
async fn rerun_scope(call: &Call<'_, RerunRun>, of: RunId) -> Result<Option<RerunScope>, Problem> {
    let params = call.params();
    let job = call.query_job(&params.job).await?;
    match (params.jobs.one_of(&RERUN_JOBS)?, job) {
        (Some(_), Some(_)) => Err(Problem::invalid("job", "cannot be combined with jobs")),
        (_, Some(job)) if job.run != of => {
            Err(Problem::invalid("job", format!("{job} is not a job of run {of}")))
        }
        (_, Some(job)) => Ok(Some(RerunScope::Job(job.index))),
        (jobs, None) => Ok((jobs == Some("failed")).then_some(RerunScope::Failed)),
    }
}

/// A job that hangs causes no log entry, so a watched run is also looked at this often.
const OVERRUN_CHECK_INTERVAL: Duration = Duration::from_secs(15);

endpoint!(WatchRun => watch_run);

async fn watch_run(call: &Call<'_, WatchRun>) -> Result<RawResponse, Problem> {
    // Subscribe first, because the run may end while its first view is built.
    let mut applied = call.api.store.applied();
    let mut index = *applied.borrow_and_update();
    let (key, first) = find_view(call).await?;
    let mut last = RunView { annotations: Vec::new(), ..first };
    let (sender, receiver) = mpsc::channel::<Result<warp::sse::Event, Infallible>>(16);
    let stream_interrupted = call.api.stream_interrupted(call.caller);
    let api = Arc::clone(call.api);
    let viewer = call.caller.token;
    let feed = async move {
        let mut seen = None;
        let mut next_check = Instant::now() + OVERRUN_CHECK_INTERVAL;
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
                    () = sleep_until(next_check) => {
                        next_check = Instant::now() + OVERRUN_CHECK_INTERVAL;
                        seen = None;
                    }
                }
                index = *applied.borrow_and_update();
                let Ok(queries) = api.store.queries(viewer).runs(&api).find(key.into()).await else { return };
                let Some(run) = queries.run(key) else { return };
                // Annotations are left out, because events are sent often.
                if let Some(next) = queries.changed_run_view(&api, key, run, &mut seen).await
                    && next != last
                {
                    break next;
                }
            };
        }
    };
    call.api.tasks.spawn(async move {
        tokio::select! {
            () = stream_interrupted => {}
            () = feed => {}
        }
    });
    let events = warp::sse::keep_alive().stream(ReceiverStream::new(receiver));
    Ok(RawResponse(warp::sse::reply(events).into_response()))
}
