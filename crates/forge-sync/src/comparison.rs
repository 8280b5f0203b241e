//! Compares a repository's refs with those that were seen last, and finds the changes that no webhook has brought
//! (docs/adr/0064). Connections and polled repositories differ only in where the list comes from.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::{ClusterState, RefMove};
use domain::{DEPENDABOT, Delivery, Event, EventKind, RECOVERED_PUSH, RepoId};
use forge::{Deliveries, Person};
use serde_json::json;
use state_machine::MoveRefs;
use workflow::contexts;

use crate::deliveries::Admission;
use crate::deliveries::NEW_COMMIT_ACTIONS;
use crate::{Connector, Error};

/// Bounds a repository's part of the replicated state.
const MAX_REFS: usize = 20_000;
const MOVES_PER_COMMAND: usize = 1000;

/// The commit of each ref, by its full name.
pub(crate) type Refs = BTreeMap<String, String>;

fn moves(state: &ClusterState, repo: RepoId, listed: &Refs) -> Vec<RefMove> {
    let gone = state.seen_refs_of(repo).filter(|(name, _)| !listed.contains_key(&***name));
    let gone = gone.map(|(name, commit)| RefMove {
        git_ref: Arc::clone(name),
        from: Some(Arc::clone(commit)),
        to: None,
    });
    let present = listed.iter().map(|(name, commit)| {
        let git_ref = Arc::<str>::from(name.as_str());
        let from = state.seen_refs.get(&(repo, Arc::clone(&git_ref))).cloned();
        RefMove { git_ref, from, to: Some(commit.as_str().into()) }
    });
    gone.chain(present.filter(|one| one.from != one.to)).collect()
}

/// Returns the deliveries that have announced new commits, in the order of their acceptance. Cost: O(deliveries).
pub(crate) fn announcements(state: &ClusterState, repo: RepoId) -> Vec<&Delivery> {
    let is_announcement = |one: &&Delivery| match one.event.kind {
        EventKind::Push => one.announces_commit(),
        kind => kind == EventKind::PullRequest,
    };
    let own =
        state.deliveries.iter().map(|(_, one)| one).filter(|one| one.repo == repo && !one.event.is_trial());
    let mut all = Vec::from_iter(own.filter(is_announcement));
    all.sort_by_key(|one| *one.accepted);
    all
}

/// A delivery from before the ref was last seen does not count: somebody has moved the ref back since.
fn has_arrived(announcements: &[&Delivery], change: &RefMove) -> bool {
    let is_about = |commit: Option<&str>, one: &Delivery| {
        let action = || {
            contexts::text_at(&contexts::payload(&one.event), &["action"])
                .replace("synchronized", "synchronize")
        };
        *one.event.git_ref == *change.git_ref
            && Some(one.event.commit.as_str()) == commit
            && (one.event.kind == EventKind::Push || NEW_COMMIT_ACTIONS.contains(&action().as_str()))
    };
    let position =
        |commit: &Option<Arc<str>>| announcements.iter().rposition(|one| is_about(commit.as_deref(), one));
    position(&change.to) > position(&change.from)
}

/// Returns who has pushed to a ref. Dependabot's runs get no secrets, so its branches count as its own if nobody knows.
pub(crate) fn pusher_of(git_ref: &str, known: Option<Person>) -> Person {
    let guess = || git_ref.starts_with("refs/heads/dependabot/").then(|| Person::new(DEPENDABOT, ""));
    known.or_else(guess).unwrap_or_default()
}

/// Builds the push of a move. The expansion adds the repository and the commit's message.
pub(crate) fn found_push(change: &RefMove, pusher: Option<Person>) -> Deliveries {
    let pusher = pusher_of(&change.git_ref, pusher);
    let [before, commit] =
        [&change.from, &change.to].map(|commit| commit.as_deref().unwrap_or_default().to_owned());
    let payload = json!({
        "found": true,
        "ref": &*change.git_ref,
        "before": if before.is_empty() { "0".repeat(commit.len()) } else { before.clone() },
        "after": commit,
        "created": before.is_empty(),
        "deleted": false,
        "commits": [],
        "sender": { "login": pusher.login },
        "pusher": { "name": pusher.login },
    });
    let event = Event {
        git_ref: change.git_ref.to_string(),
        commit,
        before,
        sender: pusher.login.clone(),
        payload: payload.to_string(),
        ..Event::new(EventKind::Push)
    };
    let delivery = forge::Delivery {
        key: format!("git:{}", found_id()),
        digest: rand::random(),
        action: String::new(),
        event,
    };
    Deliveries { sender: pusher, ..delivery.into() }
}

/// The move itself keeps an event from being accepted twice, so its id is random.
pub(crate) fn found_id() -> String {
    format!("{RECOVERED_PUSH}{:032x}", rand::random::<u128>())
}

/// What became of a move.
pub(crate) enum Handled {
    /// Its webhook was missing.
    Missed,
    /// A job has caused it. Such a pull request has no delivery, even if its webhook has arrived.
    ByJob,
    AwaitsPusher,
}

impl Connector {
    /// Records the moves that need no build. Returns the others, and the refs that are gone. A repository's first list
    /// builds nothing.
    pub(crate) async fn compare(&self, repo: RepoId, listed: &Refs) -> Result<Vec<RefMove>, Error> {
        if listed.len() > MAX_REFS {
            return Err(Error::TooManyRefs(MAX_REFS));
        }
        let state = self.state();
        let mut all = moves(&state, repo, listed);
        if !state.has_seen_all_refs(repo) {
            all.push(RefMove::end_of_first_list());
            return self.record_moves(repo, &all).await.map(|()| Vec::new());
        }
        let announcements = if all.is_empty() { Vec::new() } else { announcements(&state, repo) };
        let (arrived, missed): (Vec<_>, _) =
            all.into_iter().partition(|one| has_arrived(&announcements, one));
        self.record_moves(repo, &arrived).await?;
        if missed.is_empty() {
            self.end_catching_up(repo).await?;
        }
        Ok(missed)
    }

    /// Records that all changes from before a restore are built. Those that are found later need no approval.
    pub(crate) async fn end_catching_up(&self, repo: RepoId) -> Result<(), Error> {
        let end = self.state().is_catching_up(repo).then(RefMove::end_of_catching_up);
        self.record_moves(repo, end.as_slice()).await
    }

    pub(crate) async fn record_moves(&self, repo: RepoId, moves: &[RefMove]) -> Result<(), Error> {
        for part in moves.chunks(MOVES_PER_COMMAND) {
            self.commit(MoveRefs { repo, moves: part.to_vec(), deliveries: Vec::new() }).await?;
        }
        Ok(())
    }

    /// Records a move, and accepts its event as if a webhook had brought it.
    pub(crate) async fn build_move(
        &self,
        repo: RepoId,
        change: RefMove,
        event: Deliveries,
    ) -> Result<Handled, Error> {
        let Admission { deliveries, is_by_job, .. } = self.admit(repo, event).await?;
        self.commit(MoveRefs { repo, moves: vec![change], deliveries }).await?;
        Ok(if is_by_job { Handled::ByJob } else { Handled::Missed })
    }
}

#[cfg(test)]
mod tests {
    use domain::{DeliveryState, Timestamp};

    use super::*;

    fn delivery(kind: EventKind, commit: &str, action: &str) -> Delivery {
        let payload = json!({ "action": action }).to_string();
        let event =
            Event { git_ref: "refs/x".to_owned(), commit: commit.to_owned(), payload, ..Event::new(kind) };
        Delivery {
            repo: RepoId(1),
            event: event.into(),
            only_path: "".into(),
            accepted_at: Timestamp(1),
            tries: 0,
            state: DeliveryState::Expanded { runs: Arc::new([]), reason: "".into() },
            accepted: 0.into(),
            may_repeat: false.into(),
            by: None.into(),
        }
    }

    fn change(from: &str, to: &str) -> RefMove {
        RefMove { git_ref: "refs/x".into(), from: Some(from.into()), to: Some(to.into()) }
    }

    #[test]
    fn move_has_arrived_if_its_commit_was_announced_after_the_one_before() {
        for (pushes, from, to, expected) in [
            ("ab", "a", "b", true),
            ("b", "a", "b", true),
            ("acb", "a", "c", true),
            ("a", "a", "b", false),
            ("ab", "b", "a", false),
            ("aba", "a", "b", false),
        ] {
            let all = Vec::from_iter(
                pushes.chars().map(|commit| delivery(EventKind::Push, &commit.to_string(), "")),
            );
            assert_eq!(
                has_arrived(&Vec::from_iter(&all), &change(from, to)),
                expected,
                "{pushes} {from} {to}"
            );
        }
    }

    #[test]
    fn branch_of_dependabot_is_its_own_unless_the_forge_knows_better() {
        let login = |git_ref, known| pusher_of(git_ref, known).login;
        assert_eq!(login("refs/heads/dependabot/npm/x", None), DEPENDABOT);
        assert_eq!(login("refs/heads/dependabot/npm/x", Some(Person::new("ada", ""))), "ada");
        assert_eq!(login("refs/heads/main", None), "");
    }

    #[test]
    fn label_does_not_stand_in_for_the_new_commit_of_a_pull_request() {
        let has = |action| has_arrived(&[&delivery(EventKind::PullRequest, "b", action)], &change("a", "b"));
        assert_eq!(["labeled", "synchronize", "synchronized"].map(has), [false, true, true]);
    }
}
