//! API operations on the queue.

use domain::Right;

use super::operation::{Access, Media, Operation, Parameter, Success, Values, of};
use super::parameters::LIMIT;
use crate::api::dto::names::REPO_NAME;
use crate::api::dto::{PlanView, PolicyPut, QueuePolicy, QueueView, Submit, WhyView};
use crate::api::problem::Code;
use crate::api::{policy, queue};

const TAG: &str = "queue";

pub(super) const OPERATIONS: &[Operation] = &[
    Operation::get(
        "/v1/queue",
        Access::Token(Right::Read, |api, _, request| Box::pin(queue::get(api, request))),
    )
    .named(TAG, "getQueue", "Get the shares, the limits and the next jobs of the queue")
    .query(&[Parameter { about: "Maximum number of jobs.", ..LIMIT }])
    .answers(&[Success {
        status: 200,
        about: "The queue.",
        media: &[Media::Json(of::<QueueView>())],
        headers: &[],
    }]),
    Operation::get(
        "/v1/queue/policy",
        Access::Token(Right::Read, |api, _, _| Box::pin(async move { policy::get(api) })),
    )
    .named(TAG, "getQueuePolicy", "Get the queue's policy")
    .answers(&[Success {
        status: 200,
        about: "The policy, in the form that PUT takes.",
        media: &[Media::Json(of::<QueuePolicy>())],
        headers: &[],
    }]),
    Operation::put(
        "/v1/queue/policy",
        Access::Token(Right::Admin, |api, caller, request| Box::pin(policy::put(api, caller, request))),
    )
    .named(TAG, "putQueuePolicy", "Replace the queue's policy")
    .details("A lower limit stops no job. It holds back new ones until enough have ended.")
    .takes(&[Media::Json(of::<QueuePolicy>())])
    .answers(&[Success {
        status: 200,
        about: "The policy was committed by a quorum.",
        media: &[Media::Json(of::<PolicyPut>())],
        headers: &[],
    }]),
    Operation::post(
        "/v1/queue/plan",
        Access::Token(Right::Read, |api, _, request| Box::pin(queue::plan(api, request))),
    )
    .named(TAG, "planJob", "Explain what would happen to a job, without submitting it")
    .query(&[Parameter {
        name: "repo",
        about: "Use the share, limits and labels of this repository instead of those of ad hoc jobs.",
        values: Values::Text { pattern: REPO_NAME, example: "team/app" },
    }])
    .takes(&[Media::Json(of::<Submit>())])
    .answers(&[Success {
        status: 200,
        about: "The plan, also if the job would wait or be refused.",
        media: &[Media::Json(of::<PlanView>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound]),
    Operation::get(
        "/v1/jobs/{job}/why",
        Access::Token(Right::Read, |api, _, request| Box::pin(queue::why(api, request))),
    )
    .named(TAG, "explainJob", "Explain what a job waits for")
    .answers(&[Success {
        status: 200,
        about: "The explanation, for a job in any state.",
        media: &[Media::Json(of::<WhyView>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound, Code::Unavailable]),
];
