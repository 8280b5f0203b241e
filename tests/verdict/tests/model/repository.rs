//! The true history of the repository, as its git server has it.

use std::collections::BTreeMap;
use std::fmt;

use super::{User, Workflow};

pub const MAIN: &str = "refs/heads/main";
pub const TOPIC: &str = "refs/heads/topic";
/// The pull request of `TOPIC`.
pub const OWN_REQUEST: &str = "refs/pull/1/head";
pub const FORK_REQUEST: &str = "refs/pull/2/head";

pub fn is_tag(git_ref: &str) -> bool {
    git_ref.starts_with("refs/tags/")
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CommitId(usize);

impl CommitId {
    pub const ROOT: Self = Self(0);

    pub fn hash(self) -> String {
        format!("c{:039}", self.0)
    }

    pub fn from_hash(hash: &str) -> Option<Self> {
        hash.strip_prefix('c')?.parse().ok().map(Self)
    }
}

impl fmt::Debug for CommitId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "c{}", self.0)
    }
}

#[derive(Debug, Clone, Copy)]
pub struct Commit {
    pub parent: Option<CommitId>,
    /// False if it changes only the README.
    pub changes_source: bool,
    /// A file that only this commit has.
    pub extra_workflow: Option<Workflow>,
}

#[derive(Debug, Clone)]
pub struct Move {
    pub git_ref: String,
    pub from: Option<CommitId>,
    pub to: Option<CommitId>,
    pub pusher: User,
}

#[derive(Debug)]
pub struct Repository {
    commits: Vec<Commit>,
    pub heads: BTreeMap<String, CommitId>,
    /// All moves since the repository was registered, in their true order.
    pub moves: Vec<Move>,
}

impl Default for Repository {
    fn default() -> Self {
        Self {
            commits: vec![Commit { parent: None, changes_source: true, extra_workflow: None }],
            heads: [MAIN, "refs/tags/old"].map(|name| (name.to_owned(), CommitId::ROOT)).into(),
            moves: Vec::new(),
        }
    }
}

impl Repository {
    pub fn head(&self, git_ref: &str) -> Option<CommitId> {
        self.heads.get(git_ref).copied()
    }

    pub fn commit(&self, id: CommitId) -> Commit {
        self.commits[id.0]
    }

    pub fn add_commit(&mut self, commit: Commit) -> CommitId {
        self.commits.push(commit);
        CommitId(self.commits.len() - 1)
    }

    /// Returns the move's position.
    pub fn move_ref(&mut self, git_ref: &str, to: Option<CommitId>, pusher: User) -> usize {
        let from = match to {
            Some(commit) => self.heads.insert(git_ref.to_owned(), commit),
            None => self.heads.remove(git_ref),
        };
        self.moves.push(Move { git_ref: git_ref.to_owned(), from, to, pusher });
        self.moves.len() - 1
    }

    fn ancestry(&self, id: CommitId) -> impl Iterator<Item = CommitId> {
        std::iter::successors(Some(id), |id| self.commit(*id).parent)
    }

    pub fn contains(&self, later: CommitId, earlier: CommitId) -> bool {
        self.ancestry(later).any(|id| id == earlier)
    }

    pub fn has_same_source(&self, one: CommitId, other: CommitId) -> bool {
        let last_change = |id| self.ancestry(id).find(|id| self.commit(*id).changes_source);
        last_change(one) == last_change(other)
    }

    /// Returns the positions of the moves that have taken a ref to a commit.
    pub fn moves_to(&self, git_ref: &str, commit: CommitId) -> Vec<usize> {
        let all = self.moves.iter().enumerate();
        all.filter(|(_, one)| one.to == Some(commit) && one.git_ref == git_ref).map(|(at, _)| at).collect()
    }

    pub fn was_pushed_over(&self, git_ref: &str, commit: CommitId) -> bool {
        let heads = self.moves.iter().filter(|one| one.git_ref == git_ref).filter_map(|one| one.to);
        heads.skip_while(|head| *head != commit).any(|head| !self.contains(head, commit))
    }

    /// Returns None if several people have taken the ref to this commit.
    pub fn pusher(&self, git_ref: &str, commit: CommitId) -> Option<User> {
        let mut all = self.moves_to(git_ref, commit).into_iter().map(|at| self.moves[at].pusher);
        all.next().filter(|first| all.all(|other| other == *first))
    }
}
