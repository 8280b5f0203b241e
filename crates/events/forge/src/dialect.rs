//! The interface that the module of each forge implements.

use crate::body::{IdPointers, ParsedBody};
use crate::signature::SignedRequest;
use crate::status::{Request, RequestError, Status};
use crate::{Headers, WebhookError};

/// How one forge writes its webhooks and takes commit statuses.
pub(crate) trait Dialect {
    /// Returns the forge's name of the event. None if the headers are not this forge's.
    fn event_name<'a>(&self, headers: &'a dyn Headers) -> Option<&'a str>;

    /// Checks the signature. Returns the delivery id if the signature covers it.
    fn check_signature<'a>(&self, request: &SignedRequest<'a>) -> Result<Option<&'a str>, WebhookError>;

    /// Returns the id by which a resent webhook is recognised. `digest` is that of the event's name and body.
    fn delivery_id(&self, headers: &dyn Headers, digest: &[u8; 32]) -> Option<String>;

    fn parse_webhook(&self, event: &str, json: &[u8]) -> Result<ParsedBody, WebhookError>;

    fn payload_format(&self) -> PayloadFormat;

    /// Builds the request that sets a commit status. The caller has validated the fields that all forges share.
    fn status_request(&self, status: &Status<'_>) -> Result<Request, RequestError>;

    /// Recognises the answers to a commit status whose code alone would mislead.
    fn special_answer(&self, _code: u16, _body: &str) -> Option<SpecialAnswer> {
        None
    }

    fn connects_as_app(&self) -> bool {
        false
    }

    fn sends_webhook_secret(&self) -> bool {
        false
    }

    fn has_running_status(&self) -> bool {
        false
    }

    fn has_subgroups(&self) -> bool {
        false
    }
}

/// How a forge's payload relates to GitHub's, which workflows expect in `github.event`.
pub(crate) enum PayloadFormat {
    GitHub,
    /// Another format, which has the ids of sender, repository and owner in these places.
    Foreign(&'static IdPointers),
    /// Troupe's own format, which has no ids.
    Generic,
}

pub(crate) enum SpecialAnswer {
    /// The forge has this status already, or a later one.
    AlreadySet,
    UnknownCommit,
}

/// Returns the trimmed id if it has 1 to 200 visible ASCII characters. A webhook without a valid id is
/// deduplicated by its digest alone.
pub(crate) fn valid_delivery_id(id: &str) -> Option<String> {
    let id = id.trim();
    let usable = (1..=200).contains(&id.len()) && id.bytes().all(|b| b.is_ascii_graphic());
    usable.then(|| id.to_owned())
}
