//! The kinds of object in the build cache, identified by a name's prefix.

use super::segment::{self, Hash};
use crate::Job;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ObjectKind {
    /// An object of a tool that the workflow has connected itself.
    Requested,
    /// Its name is a digest of all that it was made from.
    Compiled,
    /// A package manager's or compiler's directory, which the job's init stores when the job ends.
    Downloads,
}

impl ObjectKind {
    pub(super) fn of(name: &str) -> Self {
        match name.split_once('/') {
            Some(("troupe-downloads", _)) => Self::Downloads,
            Some(("troupe-compiled", _)) => Self::Compiled,
            _ => Self::Requested,
        }
    }

    /// Only what is compiled is shared with other jobs of a workflow. Another job downloads other packages.
    pub(super) fn key(self, job: &Job, stamp: Option<&String>, name: &str) -> Hash {
        if self == Self::Requested {
            return segment::object_key(name);
        }
        // No URL has a space, so a job cannot name the key of another stamp.
        let name = format!("{} {name}", stamp.cloned().unwrap_or_else(|| job.attempt.to_string()));
        if self == Self::Compiled {
            return segment::object_key(&name);
        }
        let state = job.state();
        let id = job.attempt.job;
        let workflow = state.runs().get(&id.run).map(|run| &run.path);
        let own = state.jobs().get(&id).map(|job| (&job.key, &job.name));
        segment::object_key(&serde_json::json!([workflow, own, name]).to_string())
    }
}
