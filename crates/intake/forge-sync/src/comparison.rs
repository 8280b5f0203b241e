//! Compares a repository's refs with their histories, and finds the changes that no webhook has brought
//! (docs/adr/0064). Connections and polled repositories differ only in where the list comes from.

use std::collections::BTreeMap;

use cluster_state::{ClusterState, RefComparison, RefMove};
use domain::{DEPENDABOT, Event, EventKind, RECOVERED_PUSH, RepoId};
use forge::{Deliveries, Person};
use serde_json::json;
use state_machine::MoveRefs;

use crate::deliveries::Admission;
use crate::{Connector, Error};

/// Bounds a repository's part of the replicated state.
const MAX_REFS: usize = 20_000;
const MOVES_PER_COMMAND: usize = 1000;

/// The commit of each ref, by its full name.
pub(crate) type Refs = BTreeMap<String, String>;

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

/// Returns whether these moves have so many tags that their runs must wait for a person.
pub(crate) fn has_many_tags(state: &ClusterState, repo: RepoId, moves: &[RefMove]) -> bool {
    state.are_many_tags(repo, moves.iter().filter(|one| one.to.is_some()).map(|one| &*one.git_ref))
}

/// What became of a move.
pub(crate) enum Handled {
    /// Its webhook was missing.
    Missed,
    /// A job has caused it.
    ByJob,
    AwaitsPusher,
}

impl Connector {
    /// Records the moves that need no build. Returns the others, and the refs that are gone. A repository's first list
    /// builds nothing. `earlier` is the state from before the list was asked for.
    pub(crate) async fn compare(
        &self,
        repo: RepoId,
        listed: &Refs,
        earlier: &ClusterState,
    ) -> Result<Vec<RefMove>, Error> {
        if listed.len() > MAX_REFS {
            return Err(Error::TooManyRefs(MAX_REFS));
        }
        let state = self.state();
        let RefComparison { mut known, mut missed } = state.compare_refs(repo, listed);
        let has_caught_up = missed.is_empty() && state.has_seen_all_refs(repo);
        // A webhook that has arrived meanwhile may be newer than the list.
        for moves in [&mut known, &mut missed] {
            moves.retain(|one| state.head_of(repo, &one.git_ref) == earlier.head_of(repo, &one.git_ref));
        }
        self.record_moves(repo, &known).await?;
        if has_caught_up {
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
    use super::*;

    #[test]
    fn branch_of_dependabot_is_its_own_unless_the_forge_knows_better() {
        let login = |git_ref, known| pusher_of(git_ref, known).login;
        assert_eq!(login("refs/heads/dependabot/npm/x", None), DEPENDABOT);
        assert_eq!(login("refs/heads/dependabot/npm/x", Some(Person::new("ada", ""))), "ada");
        assert_eq!(login("refs/heads/main", None), "");
    }
}
