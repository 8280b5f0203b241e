//! Opens shells in jobs, passes input to them, and releases kept jobs.

use std::convert::Infallible;
use std::time::Duration;

use actors::shells::{self, InputResult, MAX_INPUT_BYTES, ShellEvent};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clock::now;
use domain::{AttemptId, JobId, JobState, NodeId, ShellId};
use futures::StreamExt;
use futures::stream::BoxStream;
use state_machine::EnterJob;
use tokio::sync::mpsc;

use crate::call::Call;
use crate::context::Context;
use crate::dto::{ReleaseReply, ShellEventView, ShellInput, ShellInputReply, ShellInputResult};
use crate::endpoint::{RawResponse, endpoint};
use crate::problem::{Code, Problem};
use crate::query::RunQueries;
use crate::response;
pub use api_model::operations::shells::{OpenShell, ReleaseJob, WriteToShell};

/// A job counts as running while its services start, and takes no shell until its steps do.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
/// An empty comment is sent after this long without an event, to keep the connection open.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
const NODE_LOST: &str = "lost the connection to the job's node";
const INTERRUPTED: &str = "your access has changed, or this node is stopping or has no leader";

endpoint!(OpenShell => open_shell);

async fn open_shell(call: &mut Call<'_, OpenShell>) -> Result<RawResponse, Problem> {
    let (attempt, node) = find_attempt_to_enter(call).await?;
    let id = ShellId::from_parts(now(), rand::random());
    let program = call.body().await?.into();
    let interrupted = call.api.stream_interrupted(call.caller);
    call.commit(EnterJob { id, attempt, program }.into()).await?;
    let cannot =
        |code, why: &str| Problem::new(code, format!("cannot open a shell in job {}: {why}", attempt.job));
    let opened = shells::open(&call.api.runners, &call.api.storage, node, attempt, id).await;
    let mut events =
        opened.map_err(|error| cannot(Code::Unavailable, &format!("its node failed: {error}")))?;
    let step = match tokio::time::timeout(OPEN_TIMEOUT, events.next()).await {
        Ok(Some(ShellEvent::Opened { step })) => step + 1,
        Ok(Some(ShellEvent::Failed(why))) => return Err(cannot(Code::Conflict, &why)),
        Ok(_) => return Err(cannot(Code::Unavailable, NODE_LOST)),
        Err(_) => return Err(cannot(Code::Unavailable, "timed out waiting for its first step to start")),
    };
    let kept_until = call.queries().open_work().kept_until(attempt.job);
    let first = ShellEventView::Opened { shell: id.to_string(), step, kept_until };
    let (sender, receiver) = mpsc::channel(1);
    call.api.tasks.spawn(forward(events, interrupted, sender));
    Ok(RawResponse(response::event_stream(event_stream(first, receiver))))
}

/// Returns the job's current attempt and its node, if the caller has the right to enter it.
async fn find_attempt_to_enter(call: &Context<'_>) -> Result<(AttemptId, NodeId), Problem> {
    let is_running =
        |queries: &RunQueries, id: JobId| queries.job(id).is_some_and(|job| job.state == JobState::Running);
    let (id, queries) = call.path_job_catching_up(is_running).await?;
    let job = queries.job(id).ok_or_else(|| Problem::not_found("job", &id))?;
    queries.require_right_to_enter(id)?;
    Ok((job.attempt_id(id), job.node))
}

/// Runs as a task, so that an interruption hangs the shell up even if the client has stopped reading.
async fn forward(
    mut events: BoxStream<'static, ShellEvent>,
    interrupted: impl Future<Output = ()>,
    sender: mpsc::Sender<ShellEvent>,
) {
    let copy = async {
        while let Some(event) = events.next().await
            && sender.send(event).await.is_ok()
        {}
        let _closed = sender.send(ShellEvent::Failed(NODE_LOST.to_owned())).await;
    };
    tokio::select! {
        biased;
        () = interrupted => {}
        () = sender.closed() => {}
        () = copy => {}
    }
}

/// `events` ends without a last event only if it was interrupted.
fn event_stream(
    first: ShellEventView,
    mut events: mpsc::Receiver<ShellEvent>,
) -> BoxStream<'static, Result<String, Infallible>> {
    let format =
        |view: &ShellEventView| format!("data:{}\n\n", serde_json::to_string(view).unwrap_or_default());
    let texts = async_stream::stream! {
        yield format(&first);
        loop {
            let Ok(event) = tokio::time::timeout(KEEP_ALIVE, events.recv()).await else {
                yield ":\n\n".to_owned();
                continue;
            };
            let event = event.unwrap_or_else(|| ShellEvent::Failed(INTERRUPTED.to_owned()));
            let is_last = event.is_last();
            yield format(&match event {
                ShellEvent::Opened { .. } => continue,
                ShellEvent::Stdout(bytes) => ShellEventView::Stdout { data: STANDARD.encode(bytes) },
                ShellEvent::Stderr(bytes) => ShellEventView::Stderr { data: STANDARD.encode(bytes) },
                ShellEvent::Exited(code) => ShellEventView::Exit { code },
                ShellEvent::Failed(detail) => ShellEventView::Error { detail },
            });
            if is_last {
                break;
            }
        }
    };
    texts.map(Ok).boxed()
}

endpoint!(WriteToShell => write_to_shell);

async fn write_to_shell(call: &mut Call<'_, WriteToShell>) -> Result<ShellInputReply, Problem> {
    let (job, _) = call.path_job().await?;
    let id = call.request.path_param("shell")?;
    let node = find_own_shell(call, job, id).await?;
    let ShellInput { sequence, data, terminal, end } = call.body().await?;
    let bytes = STANDARD.decode(data).map_err(|error| Problem::invalid("data", error))?;
    if bytes.len() > MAX_INPUT_BYTES {
        return Err(Problem::invalid(
            "data",
            format!("{} bytes, the limit is {MAX_INPUT_BYTES}", bytes.len()),
        ));
    }
    let input = shells::ShellInput { sequence, size: terminal.map(Into::into), bytes, is_last: end };
    let result = match shells::write(&call.api.gateway, node, id, input).await {
        Ok(InputResult::Taken) => ShellInputResult::Taken,
        Ok(InputResult::Busy) => ShellInputResult::Busy,
        Ok(InputResult::Ended) => ShellInputResult::Ended,
        Err(error) => {
            return Err(Problem::new(Code::Unavailable, format!("cannot reach the job's node: {error}")));
        }
    };
    Ok(ShellInputReply { result })
}

/// Returns the node of a shell that the caller's token has opened.
async fn find_own_shell(call: &Context<'_>, job: JobId, id: ShellId) -> Result<NodeId, Problem> {
    let queries =
        call.runs().find_catching_up(job.run.into(), |queries| queries.find_shell(job, id).is_some()).await?;
    queries.job(job).ok_or_else(|| Problem::not_found("job", &job))?;
    // A client that has stopped reading does not notice that its stream was interrupted.
    queries.require_right_to_enter(job)?;
    let (node, token) = queries.find_shell(job, id).ok_or_else(|| Problem::not_found("shell", &id))?;
    if token != call.caller.token {
        return Err(Problem::new(Code::Forbidden, "another token has opened this shell"));
    }
    Ok(node)
}

endpoint!(ReleaseJob => release_job);

async fn release_job(call: &Call<'_, ReleaseJob>) -> Result<ReleaseReply, Problem> {
    let job = call.visible_path_job().await?;
    call.commit(state_machine::ReleaseJob { job }.into()).await?;
    Ok(ReleaseReply { releasing: job.to_string() })
}

// Clients fill an input up to the limit of the API, so a shell must take that much.
const _: () = assert!(crate::dto::MAX_SHELL_INPUT_BYTES == actors::shells::MAX_INPUT_BYTES);
