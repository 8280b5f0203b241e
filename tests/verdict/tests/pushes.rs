//! Moves of refs, and the ways in which the cluster hears of them: webhooks, fetched webhooks and polls.

use std::collections::BTreeMap;

use cluster_state::RefMove;
use domain::{Event, EventKind, RECOVERED_PUSH};
use futures::FutureExt as _;
use serde_json::json;
use state_machine::{AcceptPossibleRepeat, Command, MoveRefs};

use crate::cluster::digest_of;
use crate::model::{Commit, CommitId, FORK_REQUEST, Fault, MAIN, Move, OWN_REQUEST, TOPIC, User, Workflow};
use crate::product;
use crate::world::{REPO, World};

/// GitHub starts nothing for a push of this many tags.
const MANY_TAGS: usize = 4;

pub fn pull_request_event(kind: EventKind, git_ref: &str, action: &str) -> Event {
    let number: u64 = git_ref.split('/').nth(2).unwrap().parse().unwrap();
    Event {
        git_ref: git_ref.to_owned(),
        base_ref: MAIN.to_owned(),
        from_fork: git_ref == FORK_REQUEST,
        payload:
            json!({ "action": action, "pull_request": { "number": number, "head": { "ref": "topic" } } })
                .to_string(),
        ..Event::new(kind)
    }
}

impl World {
    pub fn push(&mut self) {
        let pusher = self.pick(User::PEOPLE).unwrap();
        let git_ref = self.pick([MAIN, MAIN, MAIN, TOPIC, TOPIC, FORK_REQUEST]).unwrap();
        let head = self.model.repository.head(git_ref);
        let parent = head.and_then(|head| self.model.repository.commit(head).parent);
        let previous =
            self.model.repository.moves.iter().rfind(|one| one.git_ref == git_ref).and_then(|one| one.from);
        let to = match self.draw(24) {
            0 => return self.push_tags(1, pusher),
            1 if self.model.builds.many_tags.is_empty() => return self.push_tags(MANY_TAGS, pusher),
            2 | 3 if previous.is_some() => previous,
            4 | 5 => Some(self.commit_on(parent)),
            6..9 if git_ref != MAIN && head.is_some() => None,
            _ => Some(self.commit_on(head)),
        };
        for git_ref in [git_ref].into_iter().chain((git_ref == TOPIC).then_some(OWN_REQUEST)) {
            let at = self.move_ref(git_ref, to, pusher);
            self.send_webhook(at);
        }
    }

    fn commit_on(&mut self, parent: Option<CommitId>) -> CommitId {
        let parent = parent.unwrap_or(CommitId::ROOT);
        let extra_workflow = match self.draw(16) {
            0 => Some(Workflow::Invalid),
            1..4 => Some(Workflow::Preview),
            _ => None,
        };
        let changes_source = self.one_in(2);
        let id =
            self.model.repository.add_commit(Commit { parent: Some(parent), changes_source, extra_workflow });
        self.note(format!(
            "{id:?} follows {parent:?}, and changes {}",
            if changes_source { "src" } else { "the README" }
        ));
        id
    }

    fn move_ref(&mut self, git_ref: &str, to: Option<CommitId>, pusher: User) -> usize {
        self.note(format!(
            "{pusher:?} moves {git_ref} from {:?} to {to:?}",
            self.model.repository.head(git_ref)
        ));
        self.model.builds.returned.remove(git_ref);
        self.model.repository.move_ref(git_ref, to, pusher)
    }

    fn push_tags(&mut self, count: usize, pusher: User) {
        for _ in 0..count {
            let name = format!("refs/tags/v{}", self.model.repository.moves.len());
            let at = self.move_ref(&name, self.model.repository.head(MAIN), pusher);
            if count < MANY_TAGS {
                self.send_webhook(at);
            } else {
                self.model.builds.many_tags.insert(name, false);
            }
        }
    }

    fn send_webhook(&mut self, at: usize) {
        match self.draw(10) {
            0 | 1 => self.note("  its webhook is lost"),
            2..5 => self.webhooks.push(at),
            5 => {
                self.deliver_webhook(at);
                self.webhooks.push(at);
            }
            _ => self.deliver_webhook(at),
        }
    }

    pub fn deliver_late_webhook(&mut self) {
        if let Some(place) = self.pick(0..self.webhooks.len()) {
            let at = if self.one_in(4) { self.webhooks[place] } else { self.webhooks.remove(place) };
            self.deliver_webhook(at);
        }
    }

    fn deliver_webhook(&mut self, at: usize) {
        let Move { git_ref, from, to, pusher } = self.model.repository.moves[at].clone();
        let is_push = !git_ref.starts_with("refs/pull/");
        let action = match (from, to) {
            _ if is_push => "",
            (_, None) => "closed",
            (None, _) if self.model.repository.moves[..at].iter().any(|one| one.git_ref == git_ref) => {
                "reopened"
            }
            (None, _) => "opened",
            _ => "synchronize",
        };
        self.note(format!("the webhook of {git_ref} from {from:?} to {to:?} arrives"));
        let mut event = if is_push {
            let forced = from.zip(to).is_some_and(|(from, to)| !self.model.repository.contains(to, from));
            let payload = json!({ "created": from.is_none(), "forced": forced }).to_string();
            Event { git_ref: git_ref.clone(), payload, ..Event::new(EventKind::Push) }
        } else {
            pull_request_event(EventKind::PullRequest, &git_ref, action)
        };
        event.commit = to.or(from).unwrap().hash();
        event.before = to.and(from).map(CommitId::hash).unwrap_or_default();
        event.sender = pusher.name();
        self.model.builds.reopenings.extend((action == "reopened").then_some(at));
        if action == "closed" {
            self.model.spoil_open_runs();
        }
        let delivery = forge::Delivery {
            key: format!("gitea:{at}"),
            digest: digest_of(at as u128),
            action: action.to_owned(),
            event,
        };
        let mut reported = forge::Deliveries::from(delivery);
        if is_push && to.is_none() {
            let commit = reported.all.remove(0).event.commit;
            reported.deleted.push(forge::RefChange { git_ref: git_ref.clone(), commit });
        }
        let is_fetched = self.one_in(12);
        for command in self.commands_for(reported) {
            match command {
                Command::AcceptDelivery(accept) if is_fetched => {
                    self.must(AcceptPossibleRepeat(accept.into()))
                }
                command => self.must(command),
            }
        }
        // Once the ref is back where the move began, its webhook may as well announce another push.
        let is_undone =
            self.model.repository.moves[at..].iter().any(|one| one.git_ref == git_ref && one.to == from);
        if let Some(commit) = to.filter(|_| is_push && !is_undone && !self.model.settings.is_off) {
            self.check_pusher(&git_ref, commit, pusher);
        }
    }

    fn commands_for(&mut self, reported: forge::Deliveries) -> Vec<Command> {
        let mut commands = self.connector.admit(REPO, reported).now_or_never().unwrap().unwrap().commands();
        self.catch_up();
        commands.iter_mut().for_each(|command| self.cluster.0.lock().renumber(command));
        commands
    }

    fn check_pusher(&mut self, git_ref: &str, commit: CommitId, pusher: User) {
        let senders = product::pushers(&self.state, git_ref, commit);
        if self.model.repository.moves_to(git_ref, commit).len() == 1
            && senders.iter().any(|name| *name != pusher.name())
        {
            self.model.report(
                Fault::WrongPusher,
                format!("{pusher:?} has pushed {commit:?} to {git_ref}, not {senders:?}"),
            );
        }
    }

    pub fn poll(&mut self) {
        if self.model.settings.is_off {
            return;
        }
        self.poll_only(|_| true);
        if self.has_bad_luck(5) {
            let lost = self.model.repository.heads.keys().filter(|name| *name != MAIN);
            self.model.builds.returned.extend(lost.cloned());
            self.poll_only(|name| name == MAIN);
        }
    }

    pub fn poll_only(&mut self, is_listed: fn(&str) -> bool) {
        let mut heads = self.model.repository.heads.clone();
        heads.retain(|name, _| self.model.is_listed(name) && is_listed(name));
        self.note(format!("a poll lists {heads:?}"));
        let listed = BTreeMap::from_iter(heads.into_iter().map(|(name, commit)| (name, commit.hash())));
        for change in self.state.compare_refs(REPO, &listed).missed {
            if change.to.is_some() && change.git_ref.starts_with("refs/pull/") {
                self.find_pull_request(change);
            }
        }
        self.connector.poll_list(REPO, &listed, &self.state).now_or_never().unwrap().unwrap();
        self.catch_up();
    }

    /// Does what a connection does if the forge cannot say who has pushed.
    fn find_pull_request(&mut self, change: RefMove) {
        let action = if change.from.is_some() { "synchronize" } else { "opened" };
        let [before, commit] =
            [&change.from, &change.to].map(|hash| hash.as_deref().unwrap_or_default().to_owned());
        let mut event =
            Event { before, commit, ..pull_request_event(EventKind::PullRequest, &change.git_ref, action) };
        event.payload = event.payload.replacen('{', r#"{"found":true,"#, 1);
        let found = forge::Delivery {
            key: format!("github:{RECOVERED_PUSH}"),
            digest: [0; 32],
            action: action.to_owned(),
            event,
        };
        let Some(Command::AcceptDelivery(accept)) = self.commands_for(found.into()).pop() else {
            panic!("{change:?} was dropped")
        };
        self.must(MoveRefs { repo: REPO, moves: vec![change], deliveries: vec![accept] });
    }
}
