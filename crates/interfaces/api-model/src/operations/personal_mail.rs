//! Declares the operations for personal mail.

use crate::declaration::operation;
use crate::dto::{MailChoices, OwnMailView};

operation! {
    /// Get which mail the caller gets about their own runs and reviews
    GetOwnMail: GET "/v1/me/mail",
    access: Read,
    limited_tokens: true,
    tag: "people",
    answer: OwnMailView { 200 => "The caller's choices, or the defaults." },
    errors: [Forbidden],
}

operation! {
    /// Choose which mail the caller gets
    ChooseOwnMail: PUT "/v1/me/mail",
    access: Read,
    limited_tokens: true,
    tag: "people",
    body: MailChoices,
    answer: OwnMailView { 200 => "The choices were stored." },
    errors: [Forbidden, Conflict],
}
