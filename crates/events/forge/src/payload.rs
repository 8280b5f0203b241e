//! Builds the normalized payload: a `github.event` object in GitHub's format, made from the parsed event of
//! any forge.
//!
//! The keys and their meaning are GitHub's
//! (<https://docs.github.com/en/webhooks/webhook-events-and-payloads>), except for `changed_paths`. All texts
//! are untrusted data and must never reach a shell.

use domain::limits::MAX_PAYLOAD_BYTES;
use serde_json::{Value, json};

use crate::event::{Person, PullRequest, Push, Repository, Side};
use crate::{Action, Activity, BuildTarget, Webhook};

pub(crate) fn push(received: &Webhook, push: &Push) -> String {
    let head = push.head.as_ref().map(|head| {
        json!({ "id": push.commit, "message": head.message, "author": {
            "name": head.author.name, "username": head.author.login } })
    });
    let zeros = "0".repeat(push.after.len());
    let before = if push.created && push.before.is_empty() { &zeros } else { &push.before };
    let mut payload = json!({
        "ref": push.git_ref,
        "before": before,
        "after": push.after,
        "created": push.created,
        "deleted": false,
        "forced": push.forced,
        "head_commit": head,
        "pusher": { "name": received.sender.login_or_name() },
        "sender": person_json(&received.sender),
        "repository": repository_json(&received.repository),
    });
    if push.changed.is_complete {
        payload["changed_paths"] = json!(push.changed.paths);
    }
    serialize_within_limit(payload)
}

pub(crate) fn pull_request(received: &Webhook, request: &PullRequest) -> String {
    serialize_within_limit(pull_request_payload(received, request))
}

/// Builds the payload of an event that is neither a push nor a pull request.
pub(crate) fn activity(received: &Webhook, activity: &Activity) -> String {
    let mut payload = match &activity.target {
        BuildTarget::PullRequest(request) => pull_request_payload(received, request),
        BuildTarget::DefaultBranch | BuildTarget::Ref { .. } => json!({
            "sender": person_json(&received.sender),
            "repository": repository_json(&received.repository),
        }),
    };
    if let Some(payload) = payload.as_object_mut() {
        payload.extend(activity.details.clone());
        payload.remove("action");
        if !activity.action.is_empty() {
            payload.insert("action".to_owned(), json!(activity.action));
        }
    }
    serialize_within_limit(payload)
}

fn pull_request_payload(received: &Webhook, request: &PullRequest) -> Value {
    let closed = request.merged || request.action == Action::Closed;
    let mut payload = json!({
        "action": request.action.as_str(),
        "number": request.number,
        "pull_request": {
            "number": request.number,
            "title": request.title,
            "body": Some(&request.body).filter(|body| !body.is_empty()),
            "labels": request.labels.iter().map(|name| json!({ "name": name })).collect::<Vec<_>>(),
            "state": if closed { "closed" } else { "open" },
            "draft": request.draft,
            "merged": request.merged,
            "user": person_json(&request.author),
            "head": side_json(&request.head, request.from_fork),
            "base": side_json(&request.base, false),
        },
        "sender": person_json(&received.sender),
        "repository": repository_json(&received.repository),
    });
    if !request.label.is_empty() {
        payload["label"] = json!({ "name": request.label });
    }
    if request.action == Action::Synchronize {
        payload["before"] = json!(request.before);
        payload["after"] = json!(request.head.commit);
    }
    payload
}

fn person_json(person: &Person) -> Value {
    json!({ "login": person.login_or_name(), "name": person.name })
}

/// Builds a pull request's `head` or `base` object. `repo` is null for a deleted repository, as on GitHub.
fn side_json(side: &Side, fork: bool) -> Value {
    let repo = match side.repository.as_str() {
        "" => Value::Null,
        name => json!({ "full_name": name, "fork": fork }),
    };
    json!({ "ref": side.branch, "sha": side.commit, "repo": repo })
}

fn repository_json(repository: &Repository) -> Value {
    let (owner, name) = repository.name.rsplit_once('/').unwrap_or(("", &repository.name));
    json!({
        "name": name,
        "full_name": repository.name,
        "owner": { "login": owner, "name": owner },
        "default_branch": repository.default_branch,
        "html_url": repository.web_url,
        "clone_url": repository.http_url,
        "ssh_url": repository.ssh_url,
    })
}

/// Serializes the payload. If it exceeds `MAX_PAYLOAD_BYTES`, drops `changed_paths` and then `repository`.
/// Returns an empty string if it is still too large.
fn serialize_within_limit(mut payload: Value) -> String {
    for dropped in ["changed_paths", "repository"] {
        let text = payload.to_string();
        if text.len() <= MAX_PAYLOAD_BYTES {
            return text;
        }
        if let Some(object) = payload.as_object_mut() {
            object.remove(dropped);
        }
    }
    Some(payload.to_string()).filter(|text| text.len() <= MAX_PAYLOAD_BYTES).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Forge;
    use crate::event::ChangedPaths;

    fn received(web_url: &str) -> Webhook {
        Webhook {
            forge: Forge::GitLab,
            key: String::new(),
            event_name: String::new(),
            repository: Repository {
                name: "group/sub/app".to_owned(),
                web_url: web_url.to_owned(),
                ..Repository::default()
            },
            sender: Person { login: "ann".to_owned(), name: "Ann $(id)".to_owned() },
            digest: [0; 32],
            events: Vec::new(),
            json: Vec::new(),
        }
    }

    fn pushed(paths: Vec<String>) -> Push {
        Push {
            git_ref: "refs/heads/`id`".to_owned(),
            before: String::new(),
            after: "a".repeat(40),
            commit: "a".repeat(40),
            created: true,
            forced: None,
            head: None,
            changed: ChangedPaths { paths, is_complete: true },
        }
    }

    #[test]
    fn payload_over_the_limit_drops_long_lists_first() {
        let read = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_default();
        let few = read(&push(&received("https://h"), &pushed(vec!["a\nb".to_owned()])));
        assert_eq!((&few["changed_paths"][0], &few["ref"]), (&json!("a\nb"), &json!("refs/heads/`id`")));
        assert_eq!((few["before"].as_str(), &few["forced"]), (Some(&*"0".repeat(40)), &Value::Null));
        assert_eq!(few["repository"]["owner"]["login"], "group/sub");
        let many = read(&push(&received("https://h"), &pushed(vec!["x".repeat(100); 3000])));
        assert!(many["changed_paths"].is_null() && many["repository"]["html_url"] == "https://h");
        let large = read(&push(&received(&"x".repeat(MAX_PAYLOAD_BYTES)), &pushed(Vec::new())));
        assert!(large["repository"].is_null() && large["sender"]["login"] == "ann");
        let huge = Push { git_ref: "x".repeat(MAX_PAYLOAD_BYTES), ..pushed(Vec::new()) };
        assert_eq!(push(&received(""), &huge), "");
    }
}
