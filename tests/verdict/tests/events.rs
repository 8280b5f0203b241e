//! Events that move no ref: labels, dispatches, trials, schedules and all other kinds.

use std::sync::Arc;

use domain::{DeliveryId, Event, EventKind, Merge, Trial};
use state_machine::{AcceptDelivery, AcceptForgeDispatch, AcceptTrial, Tick};

use crate::cluster::digest_of;
use crate::model::{CommitId, FORK_REQUEST, MAIN, OWN_REQUEST, TOPIC, User, Workflow};
use crate::pushes::pull_request_event;
use crate::world::{REPO, World};

pub const CRON: &str = "0 * * * *";
const MERGED_REQUEST: &str = "refs/pull/3/head";

impl World {
    pub fn send_event(&mut self) {
        let has_own_move = [EventKind::Push, EventKind::Schedule, EventKind::AdHoc, EventKind::WorkflowRun];
        let id = DeliveryId(self.new_id());
        let kind = match self.draw(10) {
            0..5 => EventKind::PullRequest,
            5 | 6 => EventKind::WorkflowDispatch,
            7 => return self.tick(id),
            _ => *self.pick(EventKind::ALL.iter().filter(|kind| !has_own_move.contains(kind))).unwrap(),
        };
        let Some(event) = self.event_of(kind) else { return };
        self.note(format!(
            "{} of {} at {:?} arrives",
            kind.as_str(),
            event.git_ref,
            CommitId::from_hash(&event.commit)
        ));
        let accept = AcceptDelivery {
            id,
            repo: REPO,
            key: String::new(),
            digest: digest_of(id.0),
            event,
            only_path: String::new(),
        };
        if kind == EventKind::WorkflowDispatch {
            self.dispatch(accept);
        } else {
            self.apply(None, accept);
        }
    }

    fn event_of(&mut self, kind: EventKind) -> Option<Event> {
        let mut event = if kind.builds_pull_request() {
            let git_ref = self.pick([OWN_REQUEST, OWN_REQUEST, OWN_REQUEST, FORK_REQUEST, MERGED_REQUEST])?;
            pull_request_event(kind, git_ref, "labeled")
        } else {
            let git_ref = if kind.builds_default_branch() || kind == EventKind::MergeGroup {
                MAIN
            } else {
                self.pick([MAIN, MAIN, TOPIC, "refs/tags/old"])?
            };
            Event { git_ref: git_ref.to_owned(), ..Event::new(kind) }
        };
        event.sender = "carol".to_owned();
        event.commit = if event.git_ref == MERGED_REQUEST {
            let merged =
                Merge { git_ref: MAIN.to_owned(), commit: "merge".to_owned(), object: String::new() };
            event.merge = Some(Arc::new(merged)).into();
            CommitId::ROOT.hash()
        } else if kind.builds_default_branch() {
            String::new()
        } else {
            self.model.repository.head(&event.git_ref)?.hash()
        };
        Some(event)
    }

    fn dispatch(&mut self, mut accept: AcceptDelivery) {
        let by = self.developer();
        self.dispatchers.insert(accept.id, by);
        accept.event.sender = self.sender(by);
        accept.event.payload = format!(r#"{{"inputs":{{"target":"{}"}}}}"#, self.draw(2));
        match self.draw(4) {
            0 => {
                let trial =
                    Trial { delivery: accept.id, base: accept.event.commit.clone(), has_secrets: false };
                let event = Box::new(accept.event);
                self.apply(
                    Some(by),
                    AcceptTrial { repo: REPO, trial, event, path: Workflow::Ci.path(), pack: Arc::from([1]) },
                )
            }
            1 if by != User::Robot => self.apply(None, AcceptForgeDispatch(accept.into())),
            _ => self.apply(Some(by), accept),
        };
    }

    fn tick(&mut self, id: DeliveryId) {
        self.note("a schedule is due");
        let due = self.state.now;
        self.apply(
            None,
            Tick {
                id,
                repo: REPO,
                path: Workflow::Ci.path(),
                cron: CRON.to_owned(),
                zone: String::new(),
                due,
            },
        );
    }
}
