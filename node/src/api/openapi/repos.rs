//! API operations on repositories, webhooks and deliveries.

use domain::Right;
use schemars::json_schema;

use super::operation::{Access, Media, Open, Operation, Parameter, Success, Values, of};
use super::parameters::{IDEMPOTENCY_KEY, LIMIT, REPO_CURSOR, RUN_CURSOR};
use crate::api::dto::names::REPO_NAME;
use crate::api::dto::{
    Accepted, DeliveryCancelled, DeliveryView, Dispatch, PutRepo, RepoPut, RepoRemoved, RepoView,
    RepositoryEvent, WorkflowView,
};
use crate::api::page::Page;
use crate::api::problem::Code;
use crate::api::{deliveries, dispatches, repos};

const TAG: &str = "repositories";
pub(super) const WORKFLOWS: &str = "/v1/repos/{repo}/workflows";

/// A header with which forges describe a webhook.
const fn of_forges(name: &'static str, about: &'static str, example: &'static str) -> Parameter {
    Parameter { name, about, values: Values::Text { pattern: "^[ -~]+$", example } }
}

const DELIVERY: &str = "ID that the forge gave the webhook. Webhooks with the same id are accepted once.";

pub(super) const OPERATIONS: &[Operation] = &[
    Operation::get(
        "/v1/repos",
        Access::Token(Right::Read, |api, _, request| Box::pin(async move { repos::list(api, request) })),
    )
    .named(TAG, "listRepos", "List repositories by name, without secrets and credentials")
    .query(&[LIMIT, REPO_CURSOR])
    .answers(&[Success {
        status: 200,
        about: "One page of repositories.",
        media: &[Media::Json(of::<Page<RepoView>>())],
        headers: &[],
    }]),
    Operation::get(
        "/v1/repos/{repo}",
        Access::Token(Right::Read, |api, _, request| Box::pin(async move { repos::get(api, request) })),
    )
    .named(TAG, "getRepo", "Get a repository, without its secrets and credentials")
    .answers(&[Success {
        status: 200,
        about: "The repository.",
        media: &[Media::Json(of::<RepoView>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound]),
    Operation::put(
        "/v1/repos/{repo}",
        Access::Token(Right::Admin, |api, caller, request| {
            Box::pin(async move { repos::put(api, caller, request).await })
        }),
    )
    .named(TAG, "putRepo", "Register or change a repository")
    .takes(&[Media::Json(of::<PutRepo>())])
    .answers(&[
        Success {
            status: 201,
            about: "The repository was registered.",
            media: &[Media::Json(of::<RepoPut>())],
            headers: &[],
        },
        Success {
            status: 200,
            about: "The repository existed and was changed.",
            media: &[Media::Json(of::<RepoPut>())],
            headers: &[],
        },
    ])
    .fails(&[Code::Conflict]),
    Operation::delete(
        "/v1/repos/{repo}",
        Access::Token(Right::Admin, |api, caller, request| {
            Box::pin(async move { repos::remove(api, caller, request).await })
        }),
    )
    .named(TAG, "removeRepo", "Remove a repository; its runs are kept")
    .answers(&[Success {
        status: 200,
        about: "The repository was removed.",
        media: &[Media::Json(of::<RepoRemoved>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound]),
    Operation::get(
        WORKFLOWS,
        Access::Token(Right::Read, |api, _, request| Box::pin(async move { repos::workflows(api, request) })),
    )
    .named(TAG, "listWorkflows", "List the workflows of the default branch")
    .details(
        "The list is read at each push to that branch. If a repository named `NAME/workflows` is registered, \
         this path means that repository, unless `NAME` is written with `%2F`.",
    )
    .answers(&[Success {
        status: 200,
        about: "All workflows, with their schedules and inputs.",
        media: &[Media::Json(of::<Page<WorkflowView>>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound]),
    Operation::post(
        "/v1/repos/{repo}/dispatch",
        Access::Token(Right::Submit, |api, caller, request| {
            Box::pin(async move { dispatches::dispatch(api, caller, request).await })
        }),
    )
    .named(TAG, "dispatch", "Run a workflow by hand")
    .headers(&[IDEMPOTENCY_KEY])
    .takes(&[Media::Json(of::<Dispatch>())])
    .answers(&[Success {
        status: 202,
        about: "The delivery was committed by a quorum. `getDelivery` shows its progress.",
        media: &[Media::Json(of::<Accepted>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound, Code::Conflict, Code::QueueFull]),
    Operation::post(
        "/v1/repos/{repo}/events",
        Access::Token(Right::Submit, |api, caller, request| {
            Box::pin(async move { dispatches::repository_event(api, caller, request).await })
        }),
    )
    .named(TAG, "tellRepository", "Send an event from another system to a repository's workflows")
    .details(
        "Starts the workflows on the default branch that have `repository_dispatch` in `on`, for this \
             type or for any. They read the type as `github.event.action` and the data as \
             `github.event.client_payload`.",
    )
    .headers(&[IDEMPOTENCY_KEY])
    .takes(&[Media::Json(of::<RepositoryEvent>())])
    .answers(&[Success {
        status: 202,
        about: "The delivery was committed by a quorum. `getDelivery` shows its progress.",
        media: &[Media::Json(of::<Accepted>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound, Code::Conflict, Code::QueueFull]),
    Operation::post("/v1/hooks/{repo}", Access::Open(Open::Hook))
        .named(TAG, "receiveWebhook", "Receive a webhook from a forge")
        .details(
            "Accepts webhooks from GitHub, GitLab, Gitea, Forgejo, Gogs and Bitbucket, and from anything \
             that signs them as Standard Webhooks defines. The signature is an HMAC with SHA-256 over the \
             raw bytes of the body, keyed with the repository's webhook secret; GitLab may send the secret \
             itself instead. A body that was already accepted within the last 24 hours is answered with the \
             earlier delivery, even if its id is different. There are two exceptions: a push that begins \
             where the last one to its ref ended is new, and Standard Webhooks are recognized by their \
             signed id. A push to several refs becomes one delivery for each ref.",
        )
        .headers(&[
            of_forges("X-GitHub-Event", "Type of the event in GitHub's terms.", "push"),
            of_forges("X-GitHub-Delivery", DELIVERY, "72d3162e-cc78-11e3-81ab-4c9367dc0958"),
            of_forges("X-Gitea-Event", "Type of the event in Gitea's terms.", "push"),
            of_forges("X-Gitea-Delivery", DELIVERY, "72d3162e-cc78-11e3-81ab-4c9367dc0958"),
            of_forges("X-Forgejo-Event", "Type of the event in Forgejo's terms.", "push"),
            of_forges("X-Forgejo-Delivery", DELIVERY, "72d3162e-cc78-11e3-81ab-4c9367dc0958"),
            of_forges("X-Gogs-Event", "Type of the event in Gogs' terms.", "push"),
            of_forges("X-Gogs-Delivery", DELIVERY, "72d3162e-cc78-11e3-81ab-4c9367dc0958"),
            of_forges("X-Gitlab-Event", "Type of the event in GitLab's terms.", "Push Hook"),
            of_forges("Idempotency-Key", DELIVERY, "72d3162e-cc78-11e3-81ab-4c9367dc0958"),
            of_forges("X-Event-Key", "Type of the event in Bitbucket's terms.", "repo:push"),
            of_forges("X-Request-UUID", DELIVERY, "72d3162e-cc78-11e3-81ab-4c9367dc0958"),
            of_forges("X-Request-Id", DELIVERY, "72d3162e-cc78-11e3-81ab-4c9367dc0958"),
            of_forges(
                "webhook-id",
                "ID of the message, as defined by Standard Webhooks.",
                "msg_2Lu1mVXeVqmqmGD4",
            ),
            of_forges(
                "webhook-timestamp",
                "Time of the signature in seconds since 1970, as defined by Standard Webhooks.",
                "1767225600",
            ),
        ])
        .takes(&[Media::Json(|_| json_schema!({ "type": "object" })), Media::Form])
        .answers(&[
            Success {
                status: 202,
                about: "The delivery was committed by a quorum. `getDelivery` shows its progress.",
                media: &[Media::Json(of::<Accepted>())],
                headers: &[],
            },
            Success {
                status: 200,
                about: "No run follows; `reason` says why.",
                media: &[Media::Json(of::<Accepted>())],
                headers: &[],
            },
        ])
        .fails(&[Code::Unauthorized, Code::Forbidden, Code::QueueFull]),
    Operation::get(
        "/v1/deliveries",
        Access::Token(Right::Read, |api, _, request| Box::pin(async move { deliveries::list(api, request).await })),
    )
    .named(TAG, "listDeliveries", "List deliveries, newest first")
    .query(&[
        Parameter {
            name: "repo",
            about: "Only deliveries of this repository.",
            values: Values::Text { pattern: REPO_NAME, example: "team/app" },
        },
        Parameter {
            name: "waiting",
            about: "True for only the deliveries that are not expanded yet.",
            values: Values::Flag,
        },
        LIMIT,
        RUN_CURSOR,
    ])
    .answers(&[Success {
        status: 200,
        about: "One page of deliveries.",
        media: &[Media::Json(of::<Page<DeliveryView>>())],
        headers: &[],
    }]),
    Operation::post(
        "/v1/deliveries/{delivery}/cancel",
        Access::Token(Right::Submit, |api, caller, request| {
            Box::pin(async move { deliveries::cancel(api, caller, request).await })
        }),
    )
    .named(TAG, "cancelDelivery", "Cancel a delivery that is not expanded yet")
    .details(
        "The delivery becomes `expanded` without runs, and its `reason` says who cancelled it. A delivery that \
             has already ended without runs stays as it is. One that has runs is a conflict: cancel the runs instead.",
    )
    .answers(&[Success {
        status: 200,
        about: "The delivery starts no runs.",
        media: &[Media::Json(of::<DeliveryCancelled>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound, Code::Conflict]),
    Operation::get(
        "/v1/deliveries/{delivery}",
        Access::Token(Right::Read, |api, _, request| Box::pin(async move { deliveries::get(api, request) })),
    )
    .named(TAG, "getDelivery", "Get the state of a delivery and the runs it led to")
    .answers(&[Success {
        status: 200,
        about: "The delivery.",
        media: &[Media::Json(of::<DeliveryView>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound]),
];
