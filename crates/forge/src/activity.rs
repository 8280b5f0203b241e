//! Events that are neither pushes nor pull requests, such as comments and releases.
//!
//! All texts are untrusted data and must never reach a shell.

use domain::EventKind;
use serde_json::{Map, Value, json};

use crate::ParsedEvent;
use crate::event::{Event, Person, PullRequest, RefChange, title_line};

/// Something that happened in a repository and can start workflows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Activity {
    pub kind: EventKind,
    /// GitHub's name of the activity type, such as `created`. Empty if the event has none.
    pub action: String,
    /// At most 200 characters.
    pub title: String,
    pub target: BuildTarget,
    /// What GitHub's payload has for this event, if the forge's own payload lacks it.
    pub details: Map<String, Value>,
}

/// What the runs of an activity build.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BuildTarget {
    DefaultBranch,
    /// A branch, tag or commit of the repository.
    Ref {
        /// The full name, or for a deployment the short one, because GitHub does not say whether it is a branch
        /// or a tag. Empty if only the commit is known.
        git_ref: String,
        /// Empty for the commit that the ref points to when the runs are created.
        commit: String,
    },
    /// The head of a pull request.
    PullRequest(Box<PullRequest>),
}

impl Activity {
    /// An activity for which the default branch is built.
    pub(crate) fn new(kind: EventKind, action: &str, title: &str) -> Self {
        let (action, title) = (title_line(action), title_line(title));
        Self { kind, action, title, target: BuildTarget::DefaultBranch, details: Map::new() }
    }

    pub(crate) fn with_target(self, place: BuildTarget) -> Self {
        Self { target: place, ..self }
    }

    /// Adds the fields of a JSON object.
    pub(crate) fn with_details(mut self, details: Value) -> Self {
        if let Value::Object(details) = details {
            self.details.extend(details);
        }
        self
    }

    pub(crate) fn into_parsed(self) -> ParsedEvent {
        ParsedEvent::Event(Event::Activity(Box::new(self)))
    }

    /// The creation or deletion of a branch or tag.
    pub(crate) fn from_ref_change(kind: EventKind, change: &RefChange) -> Self {
        let names = [("refs/heads/", "branch"), ("refs/tags/", "tag")];
        let named = names.iter().find_map(|(prefix, of)| Some((change.git_ref.strip_prefix(prefix)?, *of)));
        let (name, of) = named.unwrap_or((change.git_ref.as_str(), ""));
        let activity = Self::new(kind, "", name)
            .with_details(json!({ "ref": name, "ref_type": of, "pusher_type": "user" }));
        match kind {
            // The last commit of the new ref is looked up, because the ref may have moved on.
            EventKind::Create => activity
                .with_target(BuildTarget::Ref { git_ref: change.git_ref.clone(), commit: String::new() }),
            _ => activity,
        }
    }
}

/// An issue in GitHub's format.
pub(crate) struct Issue<'a> {
    pub number: Option<u64>,
    pub title: &'a str,
    pub body: &'a str,
    pub url: &'a str,
    pub is_closed: bool,
    pub labels: &'a [String],
}

impl Issue<'_> {
    pub(crate) fn to_json(&self) -> Value {
        json!({
            "number": self.number,
            "title": self.title,
            "body": self.body,
            "html_url": self.url,
            "state": if self.is_closed { "closed" } else { "open" },
            "labels": self.labels.iter().map(|name| json!({ "name": name })).collect::<Vec<_>>(),
        })
    }
}

/// A comment on an issue or pull request.
pub(crate) struct Comment<'a> {
    /// GitHub's name: `created`, `edited` or `deleted`.
    pub action: &'a str,
    pub body: &'a str,
    pub url: &'a str,
    pub author: &'a Person,
    /// Whether it is about a changed line of a pull request.
    pub is_on_line: bool,
}

impl Comment<'_> {
    pub(crate) fn to_json(&self) -> Value {
        json!({ "body": self.body, "html_url": self.url, "user": { "login": self.author.login_or_name() } })
    }

    /// Turns the pull request that was read from the payload into a comment on it.
    pub(crate) fn to_event(&self, parsed: ParsedEvent) -> ParsedEvent {
        let comment = json!({ "comment": self.to_json() });
        if self.is_on_line {
            let activity = Activity::new(EventKind::PullRequestReviewComment, self.action, "");
            return attach_to_pull_request(parsed, activity.with_details(comment));
        }
        let request = match parsed {
            ParsedEvent::Event(Event::PullRequest(request)) => request,
            other => return other,
        };
        let issue = Issue {
            number: Some(request.number),
            title: &request.title,
            body: &request.body,
            url: "",
            is_closed: request.merged,
            labels: &request.labels,
        };
        let mut issue = issue.to_json();
        // This is how workflows tell a pull request from an issue.
        issue["pull_request"] = json!({ "draft": request.draft });
        Activity::new(EventKind::IssueComment, self.action, &request.title)
            .with_details(comment)
            .with_details(json!({ "issue": issue }))
            .into_parsed()
    }
}

/// Turns the pull request that was read from the payload into a comment on one of its lines. The payload has the
/// comment.
pub(crate) fn into_review_comment(parsed: ParsedEvent, action: &str) -> ParsedEvent {
    attach_to_pull_request(parsed, Activity::new(EventKind::PullRequestReviewComment, action, ""))
}

/// Turns the pull request that was read from the payload into a review of it. `state` is GitHub's: `approved`,
/// `changes_requested`, `commented` or `dismissed`. Empty if the payload has it.
pub(crate) fn into_review(parsed: ParsedEvent, action: &str, state: &str, body: &str) -> ParsedEvent {
    let activity = Activity::new(EventKind::PullRequestReview, action, "");
    let review = json!({ "review": { "state": state, "body": body } });
    attach_to_pull_request(parsed, if state.is_empty() { activity } else { activity.with_details(review) })
}

/// Makes an activity build the pull request of its payload.
fn attach_to_pull_request(parsed: ParsedEvent, activity: Activity) -> ParsedEvent {
    match parsed {
        ParsedEvent::Event(Event::PullRequest(request)) => {
            let activity = Activity { title: request.title.clone(), ..activity };
            activity.with_target(BuildTarget::PullRequest(request)).into_parsed()
        }
        other => other,
    }
}
