//! Gitea, and Forgejo, which uses the same format.
//!
//! Traps:
//! - Both also send GitHub's headers.
//! - A push lists only the newest commits (five by default). `total_commits` has the full number, but only
//!   since version 1.16.
//! - A deleted ref is sent only as `delete`, without a push.
//! - GitHub's `synchronize` is called `synchronized`, and the label actions have names of their own.
//! - A review is an event of its own for each verdict, such as `pull_request_approved`.
//! - Old versions write the secret into the body. It is not read.

use domain::EventKind;
use serde::Deserialize;
use serde_json::json;

use crate::activity::{Activity, Comment, reviewed};
use crate::body::{Read, no_run};
use crate::event::{Action, Person};
use crate::github::{Body, hub_status, pull_request};
use crate::hub::{self, User};
use crate::json::{self, Object, Text};
use crate::status::{self, Request, Status};
use crate::{Rejected, What};

/// The fields that GitHub does not have.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Own {
    action: Text,
    sender: Object<User>,
    review: Object<Review>,
    /// The changed page of a wiki.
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

pub(crate) fn read(event: &str, json: &[u8]) -> Result<Read, Rejected> {
    let what = match event {
        "push" => hub::push(json, |push| push.total_commits.0 == Some(push.commits.items.len() as u64))?,
        "create" => hub::created(json)?,
        "delete" => hub::deleted(json)?,
        // `pull_request_sync` is the value of `X-Gitea-Event-Type`. Some versions also send it as
        // `X-Gitea-Event`.
        "pull_request" | "pull_request_sync" => {
            let body: Body = json::read(json)?;
            let action = action(&body.action);
            pull_request(event, body, action)?
        }
        "ping" => no_run("a ping: the webhook works"),
        other => others(other, json)?,
    };
    hub::read(json, vec![what])
}

fn others(event: &str, json: &[u8]) -> Result<What, Rejected> {
    let own: Own = json::read(json)?;
    let request = || {
        let body: Body = json::read(json)?;
        pull_request(event, body, Action::from_name("reviewed"))
    };
    let said = own.review.or_empty().content;
    Ok(match event.strip_prefix("pull_request_").map(|name| name.trim_start_matches("review_")) {
        Some("approved") => reviewed(request()?, "submitted", "approved", &said),
        Some("rejected") => reviewed(request()?, "submitted", "changes_requested", &said),
        Some("comment") => {
            let author = Person::from(own.sender.or_empty());
            Comment { action: "created", body: &said, url: "", author: &author, is_on_line: true }
                .on(request()?)
        }
        _ if event == "wiki" => {
            let page = json!([{ "page_name": &*own.page, "title": &*own.page, "action": &*own.action }]);
            Activity::new(EventKind::Gollum, "", &own.page).with(json!({ "pages": page })).into_what()
        }
        _ if event == "package" => package(&own.action, &own.package.or_empty()),
        _ => hub::activity::read(event, json)?,
    })
}

fn package(action: &str, package: &Package) -> What {
    let action = if action == "created" { "published" } else { action };
    let details = json!({ "registry_package": {
        "name": &*package.name,
        "package_type": &*package.kind,
        "package_version": { "version": &*package.version },
    } });
    Activity::new(EventKind::RegistryPackage, action, &package.name).with(details).into_what()
}

/// Converts an action of Gitea, Forgejo or Gogs.
pub(crate) fn action(name: &str) -> Action {
    match name {
        "synchronized" => Action::Synchronize,
        "label_updated" => Action::Labeled,
        "label_cleared" => Action::Unlabeled,
        other => Action::from_name(other),
    }
}

/// Builds the request for a commit status, like GitHub's. The limit of the description is not documented; 255
/// is enough for one line.
pub(crate) fn status(status: &Status<'_>) -> Request {
    let path = format!("/repos/{}/statuses/{}", status::parts(status.repository), status.commit);
    status::post(status, &path, "token", "application/json", &hub_status(status, 255))
}
