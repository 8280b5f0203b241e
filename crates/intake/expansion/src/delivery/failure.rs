//! Decides what happens when a delivery cannot be expanded. The delivery is retried if the cause may be
//! temporary, and is otherwise closed with a reason.

use common::error::ErrorMessage;
use domain::{Delivery, Event, EventKind, NewRun, Timestamp};
use git::Error;
use workflow::contexts;

use crate::isolation;
use crate::run_factory::RunFactory;

/// The number of failed tries before a commit counts as missing. These tries span about two minutes, because
/// a forge's git replicas may lag behind its webhooks.
const MAX_TRIES_FOR_COMMIT: u16 = 8;
/// Minimum wait in milliseconds before a commit counts as missing. Later pushes to the ref trigger extra
/// tries, but the forge's replicas do not catch up faster.
const MIN_COMMIT_WAIT_MILLIS: u64 = 100_000;
/// Maximum number of tries if the delivery's ref is missing, or if the expander process crashes.
const MAX_TRIES: u16 = 3;
/// How long to wait for a git server, in milliseconds (7 days).
const MAX_WAIT_MILLIS: u64 = 7 * 24 * 3600 * 1000;
/// How long a scheduled run waits for a git server (1 hour). Nobody is watching such a run, so it must fail
/// early for the problem to be noticed.
const MAX_SCHEDULE_WAIT_MILLIS: u64 = 3600 * 1000;

/// Why a delivery cannot be expanded. The texts are shown to users and contain no secrets.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum ExpansionError {
    /// Something outside Troupe failed, such as a git server.
    #[error(transparent)]
    Unavailable(ErrorMessage),
    /// The repository has no such commit or ref.
    #[error(transparent)]
    Missing(ErrorMessage),
    /// Reading the workflow files crashed on this node.
    #[error(transparent)]
    Crashed(ErrorMessage),
    /// Trying again cannot help.
    #[error(transparent)]
    Permanent(ErrorMessage),
}

impl From<Error> for ExpansionError {
    fn from(error: Error) -> Self {
        match error {
            Error::NoSuchCommit { .. } => Self::Missing(ErrorMessage::from_error(error)),
            Error::BadRef { .. }
            | Error::BadPath { .. }
            | Error::TooMuchOutput { .. }
            | Error::TooManyChanges
            | Error::Trial { .. }
            | Error::TooLarge { .. } => Self::Permanent(ErrorMessage::from_error(error)),
            Error::Silent { server } => Self::Unavailable(domain::git_wait_reason(&server).as_str().into()),
            Error::Io { .. }
            | Error::Failed { .. }
            | Error::Refused { .. }
            | Error::TimedOut { .. }
            | Error::Submodule { .. }
            | Error::LargeFiles { .. } => Self::Unavailable(ErrorMessage::from_error(error)),
        }
    }
}

impl From<git::AccessError> for ExpansionError {
    fn from(error: git::AccessError) -> Self {
        Self::Unavailable(ErrorMessage::from_error(error))
    }
}

impl From<isolation::Error> for ExpansionError {
    fn from(error: isolation::Error) -> Self {
        match error {
            isolation::Error::Start(_) => Self::Unavailable(ErrorMessage::from_error(error)),
            isolation::Error::Crashed(_) => Self::Crashed(ErrorMessage::from_error(error)),
            isolation::Error::TooLarge(_) => {
                Self::Permanent(ErrorMessage::new(too_large_reason(&error), error))
            }
        }
    }
}

/// Builds the failure reason for an event whose runs are too large to store together.
pub(super) fn too_large_reason(size: impl std::fmt::Display) -> String {
    format!("its workflows create too much for one event: {size}")
}

/// What to do with a delivery after a failed expansion.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum FailureAction {
    /// Try again later. Holds the reason for the delay.
    Retry(String),
    /// Close the delivery with this failed run, which shows the error.
    Failed(Box<NewRun>),
    /// Close the delivery without a run, and show this reason on the delivery.
    NoRun(String),
}

/// Decides what to do after a failed try. [`Delivery::tries`] already counts this try.
pub(super) fn next_action(error: ExpansionError, delivery: &Delivery, now: Timestamp) -> FailureAction {
    use EventKind::{Create, MergeGroup, Push, Release};
    let event = &delivery.event;
    // Nobody waits for a warm-up, and a later job asks for another.
    if event.warm_up.is_some() {
        return FailureAction::NoRun(error.to_string());
    }
    let waited = now.millis_since(delivery.accepted_at);
    let is_missing = match event.commit.is_empty() {
        true => delivery.tries >= MAX_TRIES,
        false => delivery.tries >= MAX_TRIES_FOR_COMMIT && waited >= MIN_COMMIT_WAIT_MILLIS,
    };
    let is_typed_ref =
        event.kind == EventKind::WorkflowDispatch && event.commit.is_empty() && delivery.by.is_some();
    let why = match error {
        // The person waits for the answer, and a failed run would count against the workflow.
        ExpansionError::Missing(why) if is_typed_ref => return FailureAction::NoRun(why.to_string()),
        ExpansionError::Missing(why) if !is_missing => return FailureAction::Retry(why.to_string()),
        ExpansionError::Crashed(why) if delivery.tries < MAX_TRIES => {
            return FailureAction::Retry(why.to_string());
        }
        ExpansionError::Unavailable(why)
            if event.kind == EventKind::Schedule && waited >= MAX_SCHEDULE_WAIT_MILLIS =>
        {
            format!("gave up after 1 hour: {why}")
        }
        ExpansionError::Unavailable(why) if waited < MAX_WAIT_MILLIS => {
            return FailureAction::Retry(why.to_string());
        }
        // A deleted or force-pushed branch needs no failed run: its new commit, if any, has its own delivery.
        ExpansionError::Missing(why) if matches!(event.kind, Push | Create | Release | MergeGroup) => {
            let gone = &event.git_ref;
            return FailureAction::NoRun(format!(
                "{why}: {gone} was deleted or force-pushed before it was read"
            ));
        }
        ExpansionError::Missing(why) if event.kind.builds_pull_request() && is_closed(event) => {
            return FailureAction::NoRun(format!(
                "{why}: the pull request is closed, and its branch is gone"
            ));
        }
        ExpansionError::Missing(why) if event.has_foreign_head() => {
            format!("{why}: the forge offers no ref from which git can fetch the commits of this fork")
        }
        ExpansionError::Missing(why) if event.kind.builds_pull_request() => {
            return FailureAction::NoRun(format!(
                "{why}: its branch was deleted or force-pushed before it was read"
            ));
        }
        ExpansionError::Missing(why) if !is_run_expected(event.kind) => {
            return FailureAction::NoRun(why.to_string());
        }
        ExpansionError::Unavailable(why) => format!("gave up after 7 days: {why}"),
        ExpansionError::Crashed(why) => format!("gave up after {} tries: {why}", delivery.tries),
        ExpansionError::Missing(why) | ExpansionError::Permanent(why) => why.to_string(),
    };
    let path = if delivery.only_path.is_empty() { domain::ALL_WORKFLOWS } else { &*delivery.only_path };
    FailureAction::Failed(failed_run(path, &why).into())
}

/// Returns true if users expect this kind of event to start a run. Most forge events, such as comments,
/// usually start none.
fn is_run_expected(kind: EventKind) -> bool {
    use EventKind::{AdHoc, RepositoryDispatch, Schedule, WorkflowDispatch, WorkflowRun};
    matches!(kind, AdHoc | RepositoryDispatch | Schedule | WorkflowDispatch | WorkflowRun)
}

/// Returns true if the event closes a pull request, or is about a pull request that is already closed.
pub(super) fn is_closed(event: &Event) -> bool {
    let payload = contexts::payload(event);
    contexts::text_at(&payload, &["action"]) == "closed"
        || contexts::text_at(&payload, &["pull_request", "state"]) == "closed"
}

/// Builds a failed run that tells the user why no workflow could run.
pub(super) fn failed_run(path: &str, why: &str) -> NewRun {
    let id = workflow::RunIdsAndEncoding::run_id(&mut RunFactory);
    NewRun::failed(id, path.to_owned(), format!("{path}: {why}"))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use domain::{DeliveryState, Event, RepoId};

    use super::*;

    fn delivery(event: Event, tries: u16) -> Delivery {
        let state = DeliveryState::Pending { not_before: Timestamp(0), reason: Arc::from("") };
        let event = Arc::new(event);
        let only_path = Arc::from("");
        Delivery {
            repo: RepoId(1),
            event,
            only_path,
            accepted_at: Timestamp(0),
            tries,
            state,
            accepted: 0.into(),
            may_repeat: false.into(),
            by: None.into(),
        }
    }

    fn missing(event: &Event, tries: u16) -> FailureAction {
        let now = Timestamp(MIN_COMMIT_WAIT_MILLIS);
        next_action(ExpansionError::Missing("c was not found".into()), &delivery(event.clone(), tries), now)
    }

    fn said(ending: FailureAction) -> String {
        match ending {
            FailureAction::Retry(why) => format!("waits: {why}"),
            FailureAction::Failed(run) => format!("failed: {}", run.error.unwrap_or_default()),
            FailureAction::NoRun(why) => format!("nothing: {why}"),
        }
    }

    #[test]
    fn missing_commit_is_retried_then_ends_with_the_reason() {
        let push = Event {
            commit: "c".to_owned(),
            git_ref: "refs/heads/x".to_owned(),
            ..Event::new(EventKind::Push)
        };
        assert_eq!(said(missing(&push, 7)), "waits: c was not found");
        let gone = "nothing: c was not found: refs/heads/x was deleted or force-pushed before it was read";
        assert_eq!(said(missing(&push, 8)), gone);
        let asked = Event::new(EventKind::WorkflowDispatch);
        assert_eq!(said(missing(&asked, 2)), "waits: c was not found");
        assert_eq!(said(missing(&asked, 3)), "failed: workflows: c was not found");
        let pull = Event { commit: "c".to_owned(), from_fork: true, ..Event::new(EventKind::PullRequest) };
        assert!(
            said(missing(&pull, 8))
                .starts_with("failed: workflows: c was not found: the forge offers no ref")
        );
        let own = Event { from_fork: false, ..pull.clone() };
        assert!(said(missing(&own, 8)).starts_with("nothing: c was not found: its branch was deleted"));
        let closed = Event { payload: r#"{"action":"closed"}"#.to_owned(), ..pull };
        assert!(
            said(missing(&closed, 8)).starts_with("nothing: c was not found: the pull request is closed")
        );
    }

    #[test]
    fn server_failure_is_retried_for_days_and_a_permanent_error_is_not() {
        let push = Event { commit: "c".to_owned(), ..Event::new(EventKind::Push) };
        let outside = |now| {
            next_action(
                ExpansionError::Unavailable("down".into()),
                &delivery(push.clone(), 999),
                Timestamp(now),
            )
        };
        assert_eq!(said(outside(MAX_WAIT_MILLIS - 1)), "waits: down");
        assert_eq!(said(outside(MAX_WAIT_MILLIS)), "failed: workflows: gave up after 7 days: down");
        let night = delivery(Event::new(EventKind::Schedule), 9);
        let night = next_action(
            ExpansionError::Unavailable("down".into()),
            &night,
            Timestamp(MAX_SCHEDULE_WAIT_MILLIS),
        );
        assert_eq!(said(night), "failed: workflows: gave up after 1 hour: down");
        let broken = |tries| {
            next_action(ExpansionError::Crashed("b".into()), &delivery(push.clone(), tries), Timestamp(1))
        };
        assert_eq!(
            (said(broken(2)), said(broken(3))),
            ("waits: b".to_owned(), "failed: workflows: gave up after 3 tries: b".to_owned())
        );
        let never =
            next_action(ExpansionError::Permanent("bad".into()), &delivery(push.clone(), 1), Timestamp(1));
        assert_eq!(said(never), "failed: workflows: bad");
    }
}
