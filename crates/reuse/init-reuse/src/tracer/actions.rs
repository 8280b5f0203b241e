//! Tells the searches of a published action from what other programs list. Set-up actions search the whole workspace for
//! lock files, only to name their caches.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use job_protocol::trace::Access;

pub(super) struct Searches {
    /// Where the job sees the published actions.
    actions: PathBuf,
    /// The step's first process. The programs that an action starts are not the action.
    first: i32,
    searched: HashSet<PathBuf>,
}

impl Searches {
    pub(super) fn new(control: &Path, first: i32) -> Self {
        Self { actions: control.join("actions"), first, searched: HashSet::new() }
    }

    /// Returns what to record for an access to a path of the workspace. None if the search of its directory covers it.
    pub(super) fn classify(
        &mut self,
        thread: i32,
        access: Access,
        path: &Path,
        absolute: &Path,
    ) -> Option<Access> {
        // At the top of the workspace or of a checkout, an action may choose a package manager by what it finds.
        let is_below_top = || !path.as_os_str().is_empty() && !absolute.join(".git").exists();
        let is_in_searched = || path.parent().is_some_and(|parent| self.searched.contains(parent));
        match access {
            Access::Listed if is_below_top() && self.is_action(thread) => {
                self.searched.insert(path.to_owned());
                Some(Access::Searched)
            }
            Access::Seen | Access::Measured
                if is_in_searched() && absolute.exists() && self.is_action(thread) =>
            {
                None
            }
            _ => Some(access),
        }
    }

    fn is_action(&self, thread: i32) -> bool {
        let line = std::fs::read_to_string(format!("/proc/{}/task/{thread}/cmdline", self.first));
        line.is_ok_and(|line| {
            line.split('\0').nth(1).is_some_and(|main| Path::new(main).starts_with(&self.actions))
        })
    }
}
