//! API operations on jobs and attempts.

use domain::Right;

use super::operation::{Access, Media, Operation, Parameter, Success, Values, of};
use super::parameters::{JOB_CURSOR, LIMIT};
use crate::api::dto::names::JOB_STATES;
use crate::api::dto::{AttemptView, JobView, Reviewed};
use crate::api::page::Page;
use crate::api::problem::Code;
use crate::api::{environments, jobs};

pub(super) const TAG: &str = "jobs";

pub(super) const OPERATIONS: &[Operation] = &[
    Operation::get(
        "/v1/jobs",
        Access::Token(Right::Read, |api, _, request| Box::pin(async move { jobs::list(api, request) })),
    )
    .named(TAG, "listJobs", "List jobs, newest first")
    .query(&[
        LIMIT,
        JOB_CURSOR,
        Parameter {
            name: "state",
            about: "Return only jobs in this state.",
            values: Values::Name(&JOB_STATES),
        },
    ])
    .answers(&[Success {
        status: 200,
        about: "One page of jobs.",
        media: &[Media::Json(of::<Page<JobView>>())],
        headers: &[],
    }]),
    Operation::get(
        "/v1/jobs/{job}",
        Access::Token(Right::Read, |api, _, request| Box::pin(async move { jobs::get(api, request) })),
    )
    .named(TAG, "getJob", "Get a job")
    .answers(&[Success {
        status: 200,
        about: "The job.",
        media: &[Media::Json(of::<JobView>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound]),
    Operation::post(
        "/v1/jobs/{job}/approve",
        Access::Token(Right::Submit, |api, caller, request| {
            Box::pin(async move { environments::review(api, caller, request, true).await })
        }),
    )
    .named(TAG, "approveJob", "Approve a job that waits for a review of its environment")
    .answers(&[Success {
        status: 202,
        about: "The approval was committed by a quorum.",
        media: &[Media::Json(of::<Reviewed>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound, Code::Conflict]),
    Operation::post(
        "/v1/jobs/{job}/reject",
        Access::Token(Right::Submit, |api, caller, request| {
            Box::pin(async move { environments::review(api, caller, request, false).await })
        }),
    )
    .named(TAG, "rejectJob", "Reject a job that waits for a review of its environment; it ends as failed")
    .answers(&[Success {
        status: 202,
        about: "The rejection was committed by a quorum.",
        media: &[Media::Json(of::<Reviewed>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound, Code::Conflict]),
    Operation::get(
        "/v1/jobs/{job}/attempts",
        Access::Token(Right::Read, |api, _, request| Box::pin(jobs::attempts(api, request))),
    )
    .named(TAG, "listAttempts", "List the attempts of a job, first to last")
    .answers(&[Success {
        status: 200,
        about: "All attempts; `next` is null.",
        media: &[Media::Json(of::<Page<AttemptView>>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound]),
    Operation::get(
        "/v1/attempts/{job}/{number}",
        Access::Token(Right::Read, |api, _, request| Box::pin(jobs::attempt(api, request))),
    )
    .named(TAG, "getAttempt", "Get an attempt with its steps, outcome and artifacts")
    .answers(&[Success {
        status: 200,
        about: "The attempt.",
        media: &[Media::Json(of::<AttemptView>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound]),
];
