//! Keeps a removed run in the answers while its failure stands, so that a deletion turns nothing green (docs/adr/0085).

use cluster_state::RemovedFailure;
use domain::{Resource, Run, RunId};
use serde_json::Value;

use super::{Reader, RunAnswer, one, unsupported};

pub(super) enum ListedRun<'a> {
    Kept(RunId, &'a Run),
    Removed(Value),
}

impl<'a> Reader<'a> {
    /// Leaves out the runs that reported on another commit than their `head_sha`, as for `pull_request_target`.
    pub(super) fn removed_failures(
        &self,
        is_wanted: impl Fn(RemovedFailure<'_>) -> bool,
    ) -> Vec<RemovedFailure<'a>> {
        if !self.own.event.may_use(Resource::OtherArtifacts) {
            return Vec::new();
        }
        self.objects.state.removed_failures(self.objects.id, |failure| {
            (failure.result.counts_for_ref || failure.result.event.builds_pull_request())
                && is_wanted(failure)
        })
    }

    /// Puts each removed run that the request asks for into its place among `kept`, which are newest first.
    pub(super) fn with_removed_runs(
        &self,
        kept: Vec<(RunId, &'a Run)>,
        path: Option<&str>,
    ) -> Vec<ListedRun<'a>> {
        let state = self.objects.state;
        let commit = self.request.parameter("head_sha");
        // Later successes may be gone too, so an old failure would look like its branch's latest run.
        let removed = self.removed_failures(|failure| {
            let is_asked_for = match &commit {
                Some(commit) => commit.as_str() == failure.commit,
                None => state.stands_on_ref(self.objects.id, failure),
            };
            is_asked_for && path.is_none_or(|path| *failure.result.path == *path)
        });
        let mut all = Vec::from_iter(
            kept.into_iter().map(|(id, run)| (state.first_run_id(id), ListedRun::Kept(id, run))),
        );
        for failure in removed {
            let first = failure.result.first;
            let run = self.objects.removed_run(failure);
            let is_listed = all.iter().any(|(other, _)| *other == first);
            // Retention can leave another attempt of the run.
            if !is_listed && self.passes_filters(&run) && state.run_family(first).is_empty() {
                let place = all.partition_point(|(other, _)| *other > first);
                all.insert(place, (first, ListedRun::Removed(run)));
            }
        }
        all.into_iter().map(|(_, run)| run).collect()
    }

    fn passes_filters(&self, run: &Value) -> bool {
        let passes =
            |name: &str, field: &Value| self.request.parameter(name).is_none_or(|wanted| *field == wanted);
        passes("actor", &run["actor"]["login"])
            && passes("branch", &run["head_branch"])
            && passes("event", &run["event"])
            && (passes("status", &run["status"]) || passes("status", &run["conclusion"]))
    }

    pub(super) fn about_removed_run(
        &self,
        number: u64,
        attempt: Option<u32>,
        rest: &[&str],
    ) -> Option<RunAnswer> {
        let failure =
            self.removed_failures(|failure| failure.result.first.numeric() == Some(number)).pop()?;
        let is_its_attempt = attempt.is_none_or(|wanted| wanted == failure.result.github_run_attempt);
        Some(match (self.request.method.as_str(), rest) {
            ("GET", []) if is_its_attempt => one(&self.objects.removed_run(failure)),
            ("GET", ["artifacts"]) => self.list_artifacts(std::iter::empty()),
            // An empty list of jobs would say that none has failed.
            ("GET", _) => RunAnswer::Refused {
                why: "cannot show this: the run was removed, and only its result is left".to_owned(),
            },
            _ => unsupported(),
        })
    }
}
