//! API operations on runs.

use domain::Right;

use super::operation::{Access, Media, Operation, Parameter, Success, Values, of};
use super::parameters::{IDEMPOTENCY_KEY, JOB, LIMIT, RUN_CURSOR};
use crate::api::dto::names::{EVENTS, JOB_ID, REPO_NAME, RERUN_JOBS, RUN_OUTCOMES};
use crate::api::dto::{Approving, Cancelling, Pausing, Resuming, RunMade, RunView, Submit};
use crate::api::page::Page;
use crate::api::problem::Code;
use crate::api::{run_list, runs};

const TAG: &str = "runs";

pub(super) const OPERATIONS: &[Operation] = &[
    Operation::get(
        "/v1/runs",
        Access::Token(Right::Read, |api, _, request| Box::pin(async move { run_list::list(api, request).await })),
    )
    .named(TAG, "listRuns", "List runs, newest first, without their jobs")
    .query(&[
        LIMIT,
        RUN_CURSOR,
        Parameter {
            name: "repo",
            about: "Return only runs of this repository.",
            values: Values::Text { pattern: REPO_NAME, example: "team/app" },
        },
        Parameter {
            name: "outcome",
            about: "Return only runs with this outcome; `open` selects those that have not ended.",
            values: Values::Name(&RUN_OUTCOMES),
        },
        Parameter {
            name: "branch",
            about: "Return only runs for this branch, tag or full ref.",
            values: Values::Text { pattern: "^.*$", example: "main" },
        },
        Parameter {
            name: "event",
            about: "Return only runs that this event caused.",
            values: Values::Name(EVENTS),
        },
        Parameter {
            name: "sender",
            about: "Return only runs and reruns of this user of the forge, or of the token with this name. Ignores case.",
            values: Values::Text { pattern: "^.*$", example: "ann" },
        },
        Parameter {
            name: "workflow",
            about: "Return only runs of the workflow with this name, path or file name. Ignores case.",
            values: Values::Text { pattern: "^.*$", example: "ci.yml" },
        },
        Parameter {
            name: "commit",
            about: "Return only runs whose commit begins with this.",
            values: Values::Text { pattern: "^[0-9A-Fa-f]{0,64}$", example: "c35efc2" },
        },
        Parameter {
            name: "number",
            about: "Return only runs with this number. Each repository has its own numbers.",
            values: Values::Integer { min: 0, max: u64::MAX, default: None },
        },
        Parameter {
            name: "id",
            about: "Return only runs whose id begins with this.",
            values: Values::Text { pattern: "^[0-9A-Za-z]{0,26}$", example: "01J9ZC3V" },
        },
        Parameter {
            name: "search",
            about: "Up to 20 words. Return only runs that have each of them in their title, workflow or \
                    branch, or at the beginning of their commit. Ignores case.",
            values: Values::Text { pattern: "^.*$", example: "parser" },
        },
    ])
    .answers(&[Success {
        status: 200,
        about: "One page of runs.",
        media: &[Media::Json(of::<Page<RunView>>())],
        headers: &[],
    }]),
    Operation::post(
        "/v1/runs",
        Access::Token(Right::Submit, |api, caller, request| {
            Box::pin(async move { runs::submit(api, caller, request).await })
        }),
    )
    .named(TAG, "submitRun", "Submit an ad hoc job as a run of its own")
    .headers(&[IDEMPOTENCY_KEY])
    .takes(&[Media::Json(of::<Submit>())])
    .answers(&[
        Success {
            status: 201,
            about: "The run was committed by a quorum.",
            media: &[Media::Json(of::<RunMade>())],
            headers: &[],
        },
        Success {
            status: 200,
            about: "The key was used before; this is the run created then.",
            media: &[Media::Json(of::<RunMade>())],
            headers: &[],
        },
    ])
    .fails(&[Code::Conflict, Code::QueueFull]),
    Operation::get(
        "/v1/runs/{run}",
        Access::Token(Right::Read, |api, _, request| Box::pin(async move { runs::get(api, request).await })),
    )
    .named(TAG, "getRun", "Get a run with its jobs")
    .answers(&[Success {
        status: 200,
        about: "The run.",
        media: &[Media::Json(of::<RunView>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound, Code::Unavailable]),
    Operation::get(
        "/v1/runs/{run}/events",
        Access::Token(Right::Read, |api, caller, request| {
            Box::pin(async move { runs::events(api, caller, request).await })
        }),
    )
    .named(TAG, "watchRun", "Watch a run until it ends")
    .details(
        "Streams events named `run`: the whole run as `getRun` returns it, but without annotations, at \
             first and after each change. Event ids are log entries. The stream ends after the event that \
             has an outcome. It is interrupted when the token expires or is revoked and when the node \
             stops. After reconnecting, the first event has the complete current state.",
    )
    .answers(&[Success {
        status: 200,
        about: "The events.",
        media: &[Media::Text("text/event-stream")],
        headers: &[],
    }])
    .fails(&[Code::NotFound, Code::Unavailable]),
    Operation::post(
        "/v1/runs/{run}/cancel",
        Access::Token(Right::Submit, |api, caller, request| {
            Box::pin(async move { runs::cancel(api, caller, request).await })
        }),
    )
    .named(TAG, "cancelRun", "Cancel a run")
    .details(
        "Jobs that have not started finish at once; running jobs are told to end. Jobs whose `if` also \
             holds for a cancelled run (`always()`, `cancelled()`) still run, so that they can clean up. \
             Without `force`, the run ends when the last of them has ended.",
    )
    .query(&[Parameter {
        name: "force",
        about: "True to end all jobs, including those with `if: always()`.",
        values: Values::Flag,
    }])
    .answers(&[Success {
        status: 202,
        about: "The request was committed by a quorum.",
        media: &[Media::Json(of::<Cancelling>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound, Code::Conflict]),
    Operation::post(
        "/v1/runs/{run}/pause",
        Access::Token(Right::Submit, |api, caller, request| {
            Box::pin(async move { runs::pause(api, caller, request).await })
        }),
    )
    .named(TAG, "pauseRun", "Pause a run")
    .details(
        "Jobs that have not started are held. Running containers are paused as soon as their nodes have \
             applied the request; `paused_at` of the job then says since when. They keep their slots, and \
             time limits do not count the pause. A paused run can be cancelled like any other.",
    )
    .answers(&[Success {
        status: 202,
        about: "The request was committed by a quorum.",
        media: &[Media::Json(of::<Pausing>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound, Code::Conflict]),
    Operation::post(
        "/v1/runs/{run}/resume",
        Access::Token(Right::Submit, |api, caller, request| {
            Box::pin(async move { runs::resume(api, caller, request).await })
        }),
    )
    .named(TAG, "resumeRun", "Resume a paused run")
    .answers(&[Success {
        status: 202,
        about: "The request was committed by a quorum.",
        media: &[Media::Json(of::<Resuming>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound, Code::Conflict]),
    Operation::post(
        "/v1/runs/{run}/approve",
        Access::Token(Right::Submit, |api, caller, request| {
            Box::pin(async move { runs::approve(api, caller, request).await })
        }),
    )
    .named(TAG, "approveRun", "Approve a run from a fork")
    .details(
        "A run for commits from someone who may not push waits for this approval, unless its repository \
             has `approve_forks` set to false.",
    )
    .answers(&[Success {
        status: 202,
        about: "The approval was committed by a quorum.",
        media: &[Media::Json(of::<Approving>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound, Code::Conflict]),
    Operation::post(
        "/v1/runs/{run}/rerun",
        Access::Token(Right::Submit, |api, caller, request| {
            Box::pin(async move { runs::rerun(api, caller, request).await })
        }),
    )
    .named(TAG, "rerunRun", "Rerun a finished run as a new one")
    .details(
        "With `jobs=failed` or `job`, only the chosen jobs and all that depend on them run again. The new run \
         takes over the others with their outcomes, outputs and artifacts.",
    )
    .query(&[
        Parameter {
            name: "jobs",
            about: "Which jobs to run again. Default: `all`.",
            values: Values::Name(&RERUN_JOBS),
        },
        Parameter {
            name: "job",
            about: "ID of one job of the run to run again. Not with `jobs`.",
            values: Values::Text { pattern: JOB_ID, example: JOB },
        },
    ])
    .headers(&[IDEMPOTENCY_KEY])
    .answers(&[
        Success {
            status: 201,
            about: "The new run was committed by a quorum.",
            media: &[Media::Json(of::<RunMade>())],
            headers: &[],
        },
        Success {
            status: 200,
            about: "The key was used before; this is the run created then.",
            media: &[Media::Json(of::<RunMade>())],
            headers: &[],
        },
    ])
    .fails(&[Code::NotFound, Code::Conflict, Code::QueueFull]),
];
