//! API operations on notification rules.

use domain::Right;

use super::events::TAG;
use super::operation::{Access, Media, Operation, Success, of};
use crate::api::dto::{PutRule, RulePut, RuleRemoved, RuleTested, RuleView};
use crate::api::notifications;
use crate::api::page::Page;
use crate::api::problem::Code;

pub(super) const OPERATIONS: &[Operation] = &[
    Operation::get(
        "/v1/notifications",
        Access::Token(Right::Admin, |api, _, _| Box::pin(async move { notifications::list(api) })),
    )
    .named(TAG, "listNotificationRules", "List notification rules by name, without secrets")
    .answers(&[Success {
        status: 200,
        about: "All rules.",
        media: &[Media::Json(of::<Page<RuleView>>())],
        headers: &[],
    }]),
    Operation::put(
        "/v1/notifications/{name}",
        Access::Token(Right::Admin, |api, caller, request| {
            Box::pin(notifications::put(api, caller, request))
        }),
    )
    .named(TAG, "putNotificationRule", "Add or replace a notification rule")
    .takes(&[Media::Json(of::<PutRule>())])
    .answers(&[
        Success {
            status: 201,
            about: "The rule was added.",
            media: &[Media::Json(of::<RulePut>())],
            headers: &[],
        },
        Success {
            status: 200,
            about: "The rule was replaced. Its pending messages go to the new receiver.",
            media: &[Media::Json(of::<RulePut>())],
            headers: &[],
        },
    ])
    .fails(&[Code::Conflict]),
    Operation::delete(
        "/v1/notifications/{name}",
        Access::Token(Right::Admin, |api, caller, request| {
            Box::pin(notifications::remove(api, caller, request))
        }),
    )
    .named(TAG, "removeNotificationRule", "Remove a notification rule and its pending messages")
    .answers(&[Success {
        status: 200,
        about: "The rule was removed.",
        media: &[Media::Json(of::<RuleRemoved>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound]),
    Operation::post(
        "/v1/notifications/{name}/test",
        Access::Token(Right::Admin, |api, _, request| Box::pin(notifications::test(api, request))),
    )
    .named(TAG, "testNotificationRule", "Send a test message")
    .details("The node that answers tries once, and waits up to 15 seconds for the receiver.")
    .answers(&[Success {
        status: 200,
        about: "The result, also if the receiver did not accept the message.",
        media: &[Media::Json(of::<RuleTested>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound]),
];
