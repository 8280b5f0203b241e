//! What pip and apt have resolved for a snapshot. A floating install counts as fixed while they would resolve the same. Pure.

pub mod apt;
pub mod pip;
pub mod pip_log;

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resolver {
    Pip,
    Apt,
}

/// The questions that a job asks before it uses a snapshot, with the answers that it must get.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resolutions {
    pub pip: Vec<pip::Page>,
    pub apt: apt::Questions,
}

impl Resolutions {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.pip.is_empty() && self.apt.updates.is_empty()
    }
}

/// Why no question can show that an install would give the same result again.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unprovable {
    #[error("pip has left no log of its downloads")]
    NoPipLog,
    #[error("pip installs {0} from a URL; use an index, or a URL with a hash or a commit")]
    DirectUrl(String),
    #[error("pip downloads {0}, which no index lists; add it to the repository")]
    UnlistedDownload(String),
    #[error("pip needs a login to look for {0}; pin it with `==`")]
    Login(String),
    #[error("pip chooses releases by their age; pin them in a lock file")]
    ChoosesByAge,
    #[error("the record of apt's commands is incomplete")]
    NoAptLog,
    #[error("cannot ask apt what `{0}` would do now; use `apt-get update` and `apt-get install`")]
    AptCommand(String),
}

/// Why an install would give another result now. A release is a name and a version.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Change {
    #[error("{0} has been released; pin it with `==`")]
    Released(String),
    #[error("{0} has been withdrawn; pin another version with `==`")]
    Withdrawn(String),
    #[error("the files of {0} have changed; pin its version with `==`")]
    Replaced(String),
    #[error("apt would now install {0}; put it into the job's image")]
    AptAdds(String),
    #[error("apt would no longer install {0}; put it into the job's image")]
    AptDrops(String),
}
