//! Parses the webhooks of Gitea and Forgejo, which share one format, and builds their commit status requests.
//!
//! Pitfalls:
//! - Both also send GitHub's headers.
//! - A push lists only the newest commits (five by default). `total_commits` has the full number, but only
//!   since version 1.16.
//! - A deleted ref is sent only as `delete`, without a push.
//! - GitHub's `synchronize` is called `synchronized`, and the label actions also have different names.
//! - Each kind of review is a separate event type, such as `pull_request_approved`.
//! - Old versions write the secret into the body. That field is ignored.

use domain::EventKind;
use serde::Deserialize;
use serde_json::json;

use crate::activity::{Activity, Comment, into_review};
use crate::body::{ParsedBody, no_run};
use crate::dialect::{Dialect, PayloadFormat, SpecialAnswer, valid_delivery_id};
use crate::event::{Action, Person};
use crate::github::{Body, parse_pull_request, status_body};
use crate::github_format::{self, User};
use crate::json::{self, Object, Text};
use crate::signature::SignedRequest;
use crate::status::{self, Request, RequestError, Status};
use crate::{Headers, ParsedEvent, WebhookError};

/// The payload fields that Gitea sends but GitHub does not.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct GiteaFields {
    action: Text,
    sender: Object<User>,
    review: Object<Review>,
    /// The name of the changed wiki page.
    page: Text,
    package: Object<Package>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Review {
    content: Text,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Package {
    name: Text,
    version: Text,
    #[serde(rename = "type")]
    kind: Text,
}

/// Gitea or Forgejo. They differ only in the names of their headers.
pub(crate) struct Gitea {
    event_header: &'static str,
    delivery_header: &'static str,
    signature_header: &'static str,
    missing_signature: &'static str,
}

pub(crate) const GITEA: Gitea = Gitea {
    event_header: "x-gitea-event",
    delivery_header: "x-gitea-delivery",
    signature_header: "x-gitea-signature",
    missing_signature: "X-Gitea-Signature is missing",
};

pub(crate) const FORGEJO: Gitea = Gitea {
    event_header: "x-forgejo-event",
    delivery_header: "x-forgejo-delivery",
    signature_header: "x-forgejo-signature",
    missing_signature: "X-Forgejo-Signature is missing",
};

impl Dialect for Gitea {
    fn event_name<'a>(&self, headers: &'a dyn Headers) -> Option<&'a str> {
        headers.get(self.event_header)
    }

    fn check_signature<'a>(&self, request: &SignedRequest<'a>) -> Result<Option<&'a str>, WebhookError> {
        request.check_hex(request.header(self.signature_header, self.missing_signature)?).map(|()| None)
    }

    fn delivery_id(&self, headers: &dyn Headers, _digest: &[u8; 32]) -> Option<String> {
        valid_delivery_id(headers.get(self.delivery_header)?)
    }

    fn parse_webhook(&self, event: &str, json: &[u8]) -> Result<ParsedBody, WebhookError> {
        let parsed = match event {
            "push" => github_format::parse_push(json, |push| {
                push.total_commits.0 == Some(push.commits.items.len() as u64)
            })?,
            "create" => github_format::parse_create(json)?,
            "delete" => github_format::parse_delete(json)?,
            // `pull_request_sync` is the value of `X-Gitea-Event-Type`. Some versions also send it as
            // `X-Gitea-Event`.
            "pull_request" | "pull_request_sync" => {
                let body: Body = json::read(json)?;
                let action = parse_action(&body.action);
                parse_pull_request(event, body, action)?
            }
            "ping" => no_run("a ping: the webhook works"),
            other => parse_other_event(other, json)?,
        };
        github_format::parse_envelope(json, vec![parsed])
    }

    fn payload_format(&self) -> PayloadFormat {
        PayloadFormat::GitHub
    }

    /// Builds the request that sets a commit status, with the same body as for GitHub. Gitea documents no limit
    /// for the description, and 255 characters are enough for one line.
    fn status_request(&self, status: &Status<'_>) -> Result<Request, RequestError> {
        let path = format!("/repos/{}/statuses/{}", status::encode_path(status.repository), status.commit);
        Ok(status::post(status, &path, "token", "application/json", &status_body(status, 255)))
    }

    /// Gitea reports an unknown commit as a 500 with this text. Most installations hide the text, and then the
    /// request is retried like any other 500.
    fn special_answer(&self, code: u16, body: &str) -> Option<SpecialAnswer> {
        (code == 500 && body.contains("object does not exist [id: ")).then_some(SpecialAnswer::UnknownCommit)
    }
}

fn parse_other_event(event: &str, json: &[u8]) -> Result<ParsedEvent, WebhookError> {
    let own: GiteaFields = json::read(json)?;
    let request = || {
        let body: Body = json::read(json)?;
        parse_pull_request(event, body, Action::from_name("reviewed"))
    };
    let body_text = own.review.or_empty().content;
    Ok(match event.strip_prefix("pull_request_").map(|name| name.trim_start_matches("review_")) {
        Some("approved") => into_review(request()?, "submitted", "approved", &body_text),
        Some("rejected") => into_review(request()?, "submitted", "changes_requested", &body_text),
        Some("comment") => {
            let author = Person::from(own.sender.or_empty());
            Comment { action: "created", body: &body_text, url: "", author: &author, is_on_line: true }
                .to_event(request()?)
        }
        _ if event == "wiki" => {
            let page = json!([{ "page_name": &*own.page, "title": &*own.page, "action": &*own.action }]);
            Activity::new(EventKind::Gollum, "", &own.page)
                .with_details(json!({ "pages": page }))
                .into_parsed()
        }
        _ if event == "package" => parse_package(&own.action, &own.package.or_empty()),
        _ => github_format::activity::parse_event(event, json)?,
    })
}

fn parse_package(action: &str, package: &Package) -> ParsedEvent {
    let action = if action == "created" { "published" } else { action };
    let details = json!({ "registry_package": {
        "name": &*package.name,
        "package_type": &*package.kind,
        "package_version": { "version": &*package.version },
    } });
    Activity::new(EventKind::RegistryPackage, action, &package.name).with_details(details).into_parsed()
}

/// Parses a pull request action as Gitea, Forgejo and Gogs spell it.
pub(crate) fn parse_action(name: &str) -> Action {
    match name {
        "synchronized" => Action::Synchronize,
        "label_updated" => Action::Labeled,
        "label_cleared" => Action::Unlabeled,
        other => Action::from_name(other),
    }
}
