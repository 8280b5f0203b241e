//! Creates the runs of a delivery from its workflow files.

use std::sync::Arc;

use domain::{ClusterState, Event, NewRun, Release, RepoId, Triggers};

use super::capacity::Reservation;
use super::commit_files::AtCommit;
use super::failure::Trouble;
use super::merging;
use crate::isolation::Isolation;
use crate::isolation::tasks::Expand;
use crate::traced::spawn_blocking;

/// Everything that the runs of a delivery are created from.
pub(super) struct Read {
    /// The event, completed with its commit and ref.
    pub(super) event: Event,
    pub(super) workflows: Workflows,
    pub(super) triggers: Option<Triggers>,
}

pub(super) enum Workflows {
    Files(Box<Files>),
    /// The files cannot be used. This failed run says why.
    Bad(Box<NewRun>),
    /// No workflow runs, for this reason.
    Nothing(String),
}

/// The runs of a delivery.
pub(super) struct Made {
    pub(super) runs: Vec<NewRun>,
    /// Why there are no runs. Empty if there are some.
    pub(super) reason: String,
    /// Whether the runs depend on their numbers. They must then be created again if other runs take the
    /// numbers first.
    pub(super) counts: bool,
}

/// Workflow files, and the data for their expansion.
pub(super) struct Files {
    /// Without the numbers of the runs.
    pub(super) task: Expand,
    pub(super) around: Arc<AtCommit>,
    pub(super) isolation: Isolation,
    /// Why the pull request cannot be merged.
    pub(super) conflict: Option<String>,
    /// Each with the path of its workflow, or None for all runs.
    pub(super) warnings: Vec<(Option<String>, String)>,
    pub(super) _room: Reservation,
}

impl Workflows {
    /// Creates the runs, with the run numbers that are next in this state.
    pub(super) async fn runs(&self, state: &Arc<ClusterState>, repo: RepoId) -> Result<Made, Trouble> {
        let files = match self {
            Self::Files(files) => files,
            Self::Bad(run) => {
                return Ok(Made { runs: vec![(**run).clone()], reason: String::new(), counts: false });
            }
            Self::Nothing(why) => {
                return Ok(Made { runs: Vec::new(), reason: why.clone(), counts: false });
            }
        };
        let runs = files.isolation.run(files.numbered(state, repo), Arc::clone(&files.around) as _).await?;
        if let Some(trouble) = files.around.trouble() {
            return Err(trouble);
        }
        let mut runs: Vec<_> = match &files.conflict {
            Some(why) => runs.into_iter().map(|run| merging::conflicted(run, why)).collect(),
            None => runs,
        };
        for run in &mut runs {
            let own =
                files.warnings.iter().filter(|(path, _)| path.as_ref().is_none_or(|path| *path == run.path));
            run.warnings.extend(own.map(|(_, warning)| warning.clone()));
        }
        let reason = if runs.is_empty() { "no workflow at its commit runs for this event" } else { "" };
        // Files that never name `run_number` but reach it in another way get the number that is next now.
        let around = Arc::clone(&files.around);
        let counts = spawn_blocking(move || around.says("run_number")).await.unwrap_or(true);
        Ok(Made { runs, reason: reason.to_owned(), counts })
    }
}

impl Files {
    /// The task with the run numbers that are next in this state.
    fn numbered(&self, state: &ClusterState, repo: RepoId) -> Expand {
        let mut task = Expand { release: state.release, ..self.task.clone() };
        let counted = self.task.files.iter().filter(|_| state.release >= Release::SECOND);
        task.facts.run_numbers =
            counted.map(|(path, _)| (path.clone(), state.next_of_workflow(repo, path))).collect();
        task.facts.run_number = next_number(state, repo);
        task
    }
}

/// The number that the next run of a repository gets.
pub(super) fn next_number(state: &ClusterState, repo: RepoId) -> u64 {
    state.repos.get(&repo).map_or(1, |repo| repo.next_number)
}
