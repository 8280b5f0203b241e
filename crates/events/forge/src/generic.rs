//! The generic webhook: `{"ref", "after", "before"?, "sender"?, "message"?, "repository"?}`, signed according
//! to Standard Webhooks.
//!
//! Troupe defines this format, so an unknown field is a mistake of the sender and is refused.

use serde::Deserialize;

use crate::body::{ParsedBody, excerpt};
use crate::dialect::{Dialect, PayloadFormat, valid_delivery_id};
use crate::error::malformed;
use crate::event::{Commit, Event, Person, Repository};
use crate::json::Text;
use crate::refs::{self, CommitId};
use crate::signature::SignedRequest;
use crate::status::{Request, RequestError, Status};
use crate::{Headers, ParsedEvent, WebhookError};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Body {
    #[serde(rename = "ref")]
    git_ref: String,
    after: String,
    #[serde(default)]
    before: String,
    #[serde(default)]
    sender: String,
    #[serde(default)]
    message: String,
    #[serde(default)]
    repository: String,
}

pub(crate) struct Generic;

impl Dialect for Generic {
    fn event_name<'a>(&self, headers: &'a dyn Headers) -> Option<&'a str> {
        headers.get("webhook-id").map(|_| "push")
    }

    fn check_signature<'a>(&self, request: &SignedRequest<'a>) -> Result<Option<&'a str>, WebhookError> {
        request.check_standard().map(Some)
    }

    fn delivery_id(&self, headers: &dyn Headers, _digest: &[u8; 32]) -> Option<String> {
        valid_delivery_id(headers.get("webhook-id")?)
    }

    fn parse_webhook(&self, _event: &str, json: &[u8]) -> Result<ParsedBody, WebhookError> {
        let body: Body = serde_json::from_slice(json).map_err(malformed)?;
        if !body.before.is_empty() && CommitId::parse(&body.before) == CommitId::Unknown {
            let found = excerpt(&body.before);
            return Err(malformed(format!("before is {found:?}, expected 40 or 64 hexadecimal digits")));
        }
        let parsed = refs::parse_ref_update(&body.git_ref, &body.before, &body.after)?.map_or_else(
            |other| other,
            |mut push| {
                push.head = Some(Commit::new(&Text::from(&*body.message), Person::default()));
                ParsedEvent::Event(Event::Push(push))
            },
        );
        Ok(ParsedBody {
            repository: Repository {
                name: Text::from(&*body.repository).into_string(),
                ..Repository::default()
            },
            sender: Person::new(&body.sender, ""),
            events: vec![parsed],
        })
    }

    fn payload_format(&self) -> PayloadFormat {
        PayloadFormat::Generic
    }

    fn status_request(&self, status: &Status<'_>) -> Result<Request, RequestError> {
        Err(RequestError::NoStatuses { forge: status.forge })
    }
}
