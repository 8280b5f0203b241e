//! Decides what happens to a delivery that cannot be expanded: it waits if the cause may go away, and
//! otherwise ends with a reason. Pure.
//!
//! Must not depend on git or on how commands are proposed.

use domain::{Delivery, Event, EventKind, NewRun, Timestamp};
use workflow::contexts;

use super::failed;
use crate::isolation;
use sources::Error;

/// Failed tries after which a commit counts as missing. They take about two minutes, because a forge's git
/// replicas may lag behind its webhooks.
const TRIES_OF_A_COMMIT: u16 = 8;
/// Minimum wait in milliseconds before a commit counts as missing. Later pushes to the ref trigger extra
/// tries, but the forge's replicas do not catch up faster.
const LEAST_WAIT_FOR_A_COMMIT: u64 = 100_000;
/// Tries for a delivery that names a ref and no commit, and for one that crashes its expander.
const TRIES: u16 = 3;
/// How long to wait for a git server, in milliseconds (7 days).
const LONGEST_WAIT: u64 = 7 * 24 * 3600 * 1000;
/// The same for a schedule (1 hour). Nobody watches it, so only a failed run tells people.
const LONGEST_WAIT_OF_A_SCHEDULE: u64 = 3600 * 1000;

/// Why a delivery cannot be expanded. The texts are shown to users and contain no secrets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Trouble {
    /// Something outside Troupe failed, such as a git server.
    Outside(String),
    /// The repository has no such commit or ref.
    Missing(String),
    /// Reading the workflow files crashed on this node.
    Broken(String),
    /// Trying again cannot help.
    Never(String),
}

impl From<Error> for Trouble {
    fn from(error: Error) -> Self {
        let why = error.to_string();
        match error {
            Error::NoSuchCommit { .. } => Self::Missing(why),
            Error::BadRef { .. }
            | Error::BadPath { .. }
            | Error::TooMuchOutput { .. }
            | Error::TooLarge { .. } => Self::Never(why),
            Error::Io { .. }
            | Error::Failed { .. }
            | Error::Refused { .. }
            | Error::TimedOut { .. }
            | Error::Submodule { .. }
            | Error::LargeFiles { .. } => Self::Outside(why),
        }
    }
}

impl From<isolation::Error> for Trouble {
    fn from(error: isolation::Error) -> Self {
        match error {
            isolation::Error::Start(_) => Self::Outside(error.to_string()),
            isolation::Error::Crashed(_) => Self::Broken(error.to_string()),
            isolation::Error::TooLarge(_) => Self::Never(too_much(error)),
        }
    }
}

/// The reason for runs that the cluster cannot store together.
pub(super) fn too_much(size: impl std::fmt::Display) -> String {
    format!("its workflows create too much for one event: {size}")
}

/// What to do with the delivery.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// Try again later, for this reason.
    Wait(String),
    /// Create this failed run, which says why.
    Failed(Box<NewRun>),
    /// Create no run. The delivery shows this reason.
    Nothing(String),
}

/// Decides what to do after a failed try. [`Delivery::tries`] already counts this try.
pub(super) fn of(trouble: Trouble, delivery: &Delivery, now: Timestamp) -> Ending {
    use EventKind::{Create, MergeGroup, Push, Release};
    let event = &delivery.event;
    let waited = now.millis_since(delivery.accepted_at);
    let is_missing = match event.commit.is_empty() {
        true => delivery.tries >= TRIES,
        false => delivery.tries >= TRIES_OF_A_COMMIT && waited >= LEAST_WAIT_FOR_A_COMMIT,
    };
    let why = match trouble {
        Trouble::Missing(why) if !is_missing => return Ending::Wait(why),
        Trouble::Broken(why) if delivery.tries < TRIES => return Ending::Wait(why),
        Trouble::Outside(why)
            if event.kind == EventKind::Schedule && waited >= LONGEST_WAIT_OF_A_SCHEDULE =>
        {
            format!("gave up after 1 hour: {why}")
        }
        Trouble::Outside(why) if waited < LONGEST_WAIT => {
            return Ending::Wait(why);
        }
        // A deleted or force-pushed branch needs no failed run: its new commit, if any, has its own delivery.
        Trouble::Missing(why) if matches!(event.kind, Push | Create | Release | MergeGroup) => {
            let gone = &event.git_ref;
            return Ending::Nothing(format!("{why}: {gone} was deleted or force-pushed before it was read"));
        }
        Trouble::Missing(why) if event.kind.is_of_pull_request() && is_closed(event) => {
            return Ending::Nothing(format!("{why}: the pull request is closed, and its branch is gone"));
        }
        Trouble::Missing(why) if event.has_foreign_head() => {
            format!("{why}: the forge offers no ref from which git can fetch the commits of this fork")
        }
        Trouble::Missing(why) if event.kind.is_of_pull_request() => {
            return Ending::Nothing(format!(
                "{why}: its branch was deleted or force-pushed before it was read"
            ));
        }
        Trouble::Missing(why) if !is_awaited(event.kind) => return Ending::Nothing(why),
        Trouble::Outside(why) => format!("gave up after 7 days: {why}"),
        Trouble::Broken(why) => format!("gave up after {} tries: {why}", delivery.tries),
        Trouble::Missing(why) | Trouble::Never(why) => why,
    };
    let path = if delivery.only_path.is_empty() { "workflows" } else { &*delivery.only_path };
    Ending::Failed(failed(path, &why).into())
}

/// Whether somebody expects a run. Nobody does for most events of a forge, such as comments.
fn is_awaited(kind: EventKind) -> bool {
    use EventKind::{AdHoc, RepositoryDispatch, Schedule, WorkflowDispatch, WorkflowRun};
    matches!(kind, AdHoc | RepositoryDispatch | Schedule | WorkflowDispatch | WorkflowRun)
}

/// Whether the event's pull request is closed, even if the event is a later one, such as a new label.
pub(super) fn is_closed(event: &Event) -> bool {
    let payload = contexts::payload(event);
    contexts::of(&payload, &["action"]) == "closed"
        || contexts::of(&payload, &["pull_request", "state"]) == "closed"
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use domain::{DeliveryState, Event, RepoId};

    use super::*;

    fn delivery(event: Event, tries: u16) -> Delivery {
        let state = DeliveryState::Pending { not_before: Timestamp(0), reason: Arc::from("") };
        let (event, only_path) = (Arc::new(event), Arc::from(""));
        Delivery {
            repo: RepoId(1),
            event,
            only_path,
            accepted_at: Timestamp(0),
            tries,
            state,
            accepted: 0.into(),
            by: None.into(),
        }
    }

    fn missing(event: &Event, tries: u16) -> Ending {
        let now = Timestamp(LEAST_WAIT_FOR_A_COMMIT);
        of(Trouble::Missing("c was not found".to_owned()), &delivery(event.clone(), tries), now)
    }

    fn said(ending: Ending) -> String {
        match ending {
            Ending::Wait(why) => format!("waits: {why}"),
            Ending::Failed(run) => format!("failed: {}", run.error.unwrap_or_default()),
            Ending::Nothing(why) => format!("nothing: {why}"),
        }
    }

    #[test]
    fn missing_commit_is_retried_then_ends_with_the_reason() {
        let push = Event {
            commit: "c".to_owned(),
            git_ref: "refs/heads/x".to_owned(),
            ..Event::of(EventKind::Push)
        };
        assert_eq!(said(missing(&push, 7)), "waits: c was not found");
        let gone = "nothing: c was not found: refs/heads/x was deleted or force-pushed before it was read";
        assert_eq!(said(missing(&push, 8)), gone);
        let asked = Event::of(EventKind::WorkflowDispatch);
        assert_eq!(said(missing(&asked, 2)), "waits: c was not found");
        assert_eq!(said(missing(&asked, 3)), "failed: workflows: c was not found");
        let pull = Event { commit: "c".to_owned(), from_fork: true, ..Event::of(EventKind::PullRequest) };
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
        let push = Event { commit: "c".to_owned(), ..Event::of(EventKind::Push) };
        let outside =
            |now| of(Trouble::Outside("down".to_owned()), &delivery(push.clone(), 999), Timestamp(now));
        assert_eq!(said(outside(LONGEST_WAIT - 1)), "waits: down");
        assert_eq!(said(outside(LONGEST_WAIT)), "failed: workflows: gave up after 7 days: down");
        let night = delivery(Event::of(EventKind::Schedule), 9);
        let night = of(Trouble::Outside("down".to_owned()), &night, Timestamp(LONGEST_WAIT_OF_A_SCHEDULE));
        assert_eq!(said(night), "failed: workflows: gave up after 1 hour: down");
        let broken =
            |tries| of(Trouble::Broken("b".to_owned()), &delivery(push.clone(), tries), Timestamp(1));
        assert_eq!(
            (said(broken(2)), said(broken(3))),
            ("waits: b".to_owned(), "failed: workflows: gave up after 3 tries: b".to_owned())
        );
        let never = of(Trouble::Never("bad".to_owned()), &delivery(push.clone(), 1), Timestamp(1));
        assert_eq!(said(never), "failed: workflows: bad");
    }
}
