//! Judges statuses, the verdicts of branches, messages and lists of runs.

use std::collections::BTreeMap;

use domain::{EventKind, RunId};

use super::{
    CommitId, Fault, GoodCase, JobResult, MAIN, Model, Purpose, RunModel, Stage, Work, Workflow, is_tag,
};

/// The name of the status for the whole commit.
const ONE_STATUS: &str = "troupe";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Colour {
    Green,
    Pending,
    Red,
}

/// What the forge shows on one commit, by name.
type Statuses = BTreeMap<String, Colour>;

/// What keeps a work from being green.
struct Obstacle {
    run: RunId,
    job: Option<&'static str>,
}

impl Work {
    fn status_name(&self, job: Option<&str>) -> String {
        let job = job.map_or_else(String::new, |key| format!(" / {key}"));
        let event = match self.kind {
            EventKind::Push => String::new(),
            EventKind::MergeGroup => " (pull_request)".to_owned(),
            kind => format!(" ({})", kind.as_str()),
        };
        format!("troupe / {}{job}{event}", self.workflow.name())
    }

    fn decides_merge(&self) -> bool {
        self.kind.builds_pull_request() || matches!(self.kind, EventKind::Push | EventKind::MergeGroup)
    }
}

impl RunModel {
    fn has_passed_every_job(&self) -> bool {
        let jobs = self.start.work.workflow.jobs();
        !self.is_spoiled && jobs.iter().all(|key| self.results.get(*key) == Some(&JobResult::Passed))
    }

    fn has_failed(&self) -> bool {
        self.results.values().any(|result| *result == JobResult::Failed)
    }
}

impl Model {
    pub fn set_result(&mut self, id: RunId, job: &str, result: JobResult) {
        let run = self.run_mut(id);
        run.results.insert(job.to_owned(), result);
        if result == JobResult::Failed {
            run.is_spoiled = true;
            run.owes_red = true;
        }
    }

    /// Returns the runs that count for a commit, newest first.
    fn runs_of(&self, commit: CommitId) -> impl Iterator<Item = (RunId, &RunModel)> + Clone {
        let all = self.runs.iter().rev().map(|(id, run)| (*id, run));
        all.filter(move |(_, run)| run.start.commit == Some(commit) && run.counts())
    }

    /// Returns the runs of each of a commit's works, newest first.
    fn works_of(&self, commit: CommitId) -> Vec<Vec<(RunId, &RunModel)>> {
        let mut works = Vec::<Vec<(RunId, &RunModel)>>::new();
        for (id, run) in self.runs_of(commit) {
            match works.iter_mut().find(|runs| runs[0].1.start.work == run.start.work) {
                Some(runs) => runs.push((id, run)),
                None => works.push(vec![(id, run)]),
            }
        }
        works
    }

    fn obstacles(&self, commit: CommitId) -> Vec<Obstacle> {
        let mut all = Vec::new();
        for runs in self.works_of(commit) {
            let (newest, RunModel { start, .. }) = runs[0];
            let last_of_ref =
                self.runs_of(commit).find(|(_, run)| run.start.work.git_ref == start.work.git_ref);
            if start.work.workflow == Workflow::Invalid
                || last_of_ref.is_some_and(|(_, run)| run.start.has_conflict && run.stage != Stage::Expired)
            {
                all.push(Obstacle { run: newest, job: None });
            }
            for key in start.work.workflow.jobs() {
                let last = runs.iter().find_map(|(id, run)| Some((*id, *run.results.get(*key)?)));
                if let Some((run, JobResult::Due | JobResult::Failed)) = last {
                    all.push(Obstacle { run, job: Some(key) });
                }
            }
        }
        all.retain(|one| self.runs[&one.run].stage != Stage::Expired);
        all
    }

    /// Checks what the forge shows once the outbox is empty.
    pub fn check_statuses(&mut self, commit: CommitId, shown: &Statuses) {
        let is_green = |name: &str| shown.get(name) == Some(&Colour::Green);
        for Obstacle { run, job } in self.obstacles(commit) {
            let RunModel { start, stage, is_held_tag, .. } = &self.runs[&run];
            let is_declined = *is_held_tag && *stage != Stage::Open && job.is_some();
            let decides_merge = start.work.decides_merge() && !is_declined;
            let fault =
                if *stage == Stage::Removed { Fault::FalseGreenAfterRemoval } else { Fault::FalseGreen };
            let mut names = vec![(start.work.status_name(None), fault), (start.work.status_name(job), fault)];
            names.extend(decides_merge.then(|| (ONE_STATUS.to_owned(), Fault::FalseGreenCommit)));
            for (name, fault) in names.into_iter().filter(|(name, _)| is_green(name)) {
                self.report(
                    fault,
                    format!("{name:?} hides {} of {}", job.unwrap_or("the error"), self.describe(run)),
                );
            }
        }
        for id in Vec::from_iter(self.works_of(commit).iter().map(|runs| runs[0].0)) {
            let run = &self.runs[&id];
            if !run.owes_red || run.stage != Stage::Open {
                continue;
            }
            match shown.get(&run.start.work.status_name(None)) {
                Some(Colour::Red) => _ = self.seen.insert(GoodCase::RedWhileOpen),
                other => self.report(Fault::LateRed, format!("{} shows {other:?}", self.describe(id))),
            }
        }
        if is_green(ONE_STATUS)
            && self.required_moves(commit).any(|key| key.1 != MAIN && !self.builds.tested.contains(&key))
        {
            self.report(Fault::GreenWithoutEvent, format!("{commit:?}"));
        }
        if let Some(run) = self.failure_before_skip(commit).filter(|_| is_green(ONE_STATUS)) {
            self.report(
                Fault::FilterHidesFailure,
                format!("{commit:?} is green after {}", self.describe(run)),
            );
        }
        if shown.values().any(|colour| *colour == Colour::Green) && self.runs_of(commit).next().is_none() {
            self.report(Fault::FalseGreen, format!("{commit:?} has no real run, and shows {shown:?}"));
        }
    }

    /// Returns the commit with each branch and pull request that has had it as its head.
    fn required_moves(&self, commit: CommitId) -> impl Iterator<Item = (CommitId, String)> {
        let own =
            self.repository.moves.iter().filter(move |one| one.to == Some(commit) && !is_tag(&one.git_ref));
        own.map(move |one| (commit, one.git_ref.clone()))
    }

    /// Returns a run that has not passed, and that only skips of its work have followed up to this commit.
    fn failure_before_skip(&self, commit: CommitId) -> Option<RunId> {
        let skips = &self.builds.skipped;
        skips.iter().enumerate().filter(|(_, last)| last.commit == commit).find_map(|(at, last)| {
            let mut tested = commit;
            for skip in skips[..=at].iter().rev().filter(|skip| skip.work == last.work) {
                if skip.commit == tested && !self.runs_of(tested).any(|(_, run)| run.start.work == last.work)
                {
                    tested = skip.after;
                }
            }
            let is_head = self.repository.head(&last.work.git_ref) == Some(commit);
            let mut runs = self.obstacles(tested).into_iter().map(|one| one.run);
            runs.find(|run| is_head && self.runs[run].start.work == last.work)
        })
    }

    /// Checks what the forge shows just before a delivery of the commit gets its runs.
    pub fn check_unexpanded(&mut self, commit: CommitId, shown: &Statuses) {
        if shown.get(ONE_STATUS) == Some(&Colour::Green) {
            self.report(Fault::GreenBeforeExpansion, format!("{commit:?}"));
        }
    }

    /// Returns whether nothing has gone wrong with the chosen works of a commit, or all of it has passed since.
    fn is_good(&self, commit: CommitId, is_chosen: impl Fn(&Work) -> bool) -> bool {
        !self.runs_of(commit).any(|(_, run)| run.start.has_conflict || run.stage == Stage::Expired)
            && self.works_of(commit).iter().filter(|runs| is_chosen(&runs[0].1.start.work)).all(|runs| {
                runs.iter().take_while(|(_, run)| !run.has_passed_every_job()).all(|(_, run)| !run.is_spoiled)
            })
    }

    /// Checks what the forge shows once nothing is left to do.
    pub fn check_final_statuses(&mut self, commit: CommitId, shown: &Statuses) {
        let is_filtered = |work: &Work| work.workflow == Workflow::Filtered;
        // A run in shadow does not replace the failure of an older source.
        let is_source_good = self.runs.values().filter(|run| is_filtered(&run.start.work)).all(|run| {
            let tested = run.start.commit.unwrap();
            !self.repository.has_same_source(tested, commit)
                || run.start.purpose == Purpose::Real && self.is_good(tested, is_filtered)
        });
        let is_tested = commit != CommitId::ROOT
            && !self.builds.overshadowed.contains(&commit)
            && self.required_moves(commit).all(|key| self.builds.tested.contains(&key));
        for (name, colour) in shown {
            let has_name = |work: &Work| {
                let mut jobs = work.workflow.jobs().iter().copied().map(Some).chain([None]);
                name == ONE_STATUS || jobs.any(|job| work.status_name(job) == *name)
            };
            let may_inherit = name == ONE_STATUS || name.contains(Workflow::Filtered.name());
            let is_excused = may_inherit && !is_source_good
                || name == ONE_STATUS && self.builds.abandoned.contains(&commit);
            match colour {
                // A commit that lacks one of its events has no result.
                Colour::Pending if name == ONE_STATUS && !is_tested => {}
                Colour::Green if name == ONE_STATUS => _ = self.seen.insert(GoodCase::GreenCommit),
                Colour::Pending => self.report(Fault::StuckPending, format!("{name:?} of {commit:?}")),
                Colour::Red if !is_excused && self.is_good(commit, has_name) => {
                    self.report(Fault::StuckRed, format!("{name:?} of {commit:?}"))
                }
                Colour::Red => {}
                Colour::Green => {
                    let is_mended = self
                        .runs_of(commit)
                        .any(|(_, run)| run.has_failed() && run.start.work.status_name(None) == *name);
                    self.seen.insert(if is_mended { GoodCase::MendedFailure } else { GoodCase::GreenStatus });
                }
            }
        }
        if is_tested && !shown.contains_key(ONE_STATUS) {
            self.report(Fault::NoCommitStatus, format!("{commit:?}"));
        }
    }

    /// Checks the badge of one workflow on main.
    pub fn check_branch(&mut self, workflow: Workflow, colour: Colour) {
        let is_own = |run: &RunModel| run.start.work.workflow == workflow && run.start.work.git_ref == MAIN;
        let mut runs = Vec::from_iter(self.runs.iter().filter(|(_, run)| is_own(run) && run.counts()));
        runs.sort_by_key(|(id, run)| std::cmp::Reverse((run.first, **id)));
        let is_push = |run: &RunModel| run.start.work.kind == EventKind::Push;
        let is_only_rejected = |run: &RunModel| run.is_rejected && !run.has_failed_on_ref();
        let mut ended = runs
            .iter()
            .filter(|(_, run)| run.has_passed_checks() || run.stage != Stage::Open && !is_only_rejected(run));
        match colour {
            Colour::Green | Colour::Red if runs.is_empty() => self
                .report(Fault::ShadowCounts, format!("main has a verdict of {workflow:?}, but no real run")),
            Colour::Green | Colour::Pending => {
                self.seen.extend((colour == Colour::Green).then_some(GoodCase::GreenBranch));
                let last = ended.find(|(_, run)| is_push(run) || !run.has_failed_on_ref());
                if let Some((id, _)) = last.filter(|(_, run)| {
                    run.has_failed_on_ref()
                        && run.stage != Stage::Expired
                        && !self.repository.was_pushed_over(MAIN, run.start.commit.unwrap())
                }) {
                    self.report(
                        Fault::BranchHidesFailure,
                        format!("main is not red after {}", self.describe(**id)),
                    );
                }
            }
            Colour::Red => {
                let (id, newest) = runs[0];
                let are_others_good = runs.iter().all(|(_, run)| is_push(run) || !run.is_spoiled);
                if is_push(newest)
                    && newest.has_passed_every_job()
                    && are_others_good
                    && self.is_good(newest.start.commit.unwrap(), |work| *work == newest.start.work)
                {
                    self.report(Fault::StuckRedBranch, format!("main is red after {}", self.describe(*id)));
                } else if is_push(newest)
                    && newest.has_passed_checks()
                    && ["build", "test"].iter().all(|key| newest.results.contains_key(*key))
                    && !newest.is_spoiled
                    && newest.stage == Stage::Open
                    && newest.results.len() == 2
                    && runs[1..].iter().all(|(_, run)| run.start.commit != newest.start.commit)
                    && (runs.iter().take_while(|(_, run)| !is_push(run) || !run.has_passed_every_job()))
                        .all(|(_, run)| run.results.get("publish") != Some(&JobResult::Failed))
                    && self.is_good(newest.start.commit.unwrap(), |work| *work == newest.start.work)
                {
                    self.report(
                        Fault::RedUntilApproved,
                        format!("main is red while {} waits", self.describe(*id)),
                    );
                }
            }
        }
    }

    /// Notes a message that says that a run has failed.
    pub fn tell_failure(&mut self, id: RunId) {
        let run = self.run_mut(id);
        run.messages += 1;
        if run.messages > 1
            || !run.is_spoiled
            || !(run.counts() || run.start.purpose == Purpose::Rollback && !run.is_rebuild)
        {
            let count = run.messages;
            self.report(Fault::WrongMessage, format!("message {count} about {}", self.describe(id)));
        }
    }

    pub fn check_messages(&mut self) {
        // A rejection is told at the end of its run.
        let is_due = |run: &RunModel| {
            run.owes_red && (!run.is_rejected || run.has_failed_on_ref() || run.stage != Stage::Open)
        };
        if let Some((id, _)) =
            self.runs.iter().find(|(_, run)| is_due(run) && run.messages == 0 && run.counts())
        {
            self.report(Fault::LateMessage, self.describe(*id));
        }
    }

    /// Checks the runs that a real job gets from `GITHUB_API_URL`.
    pub fn check_list(&mut self, listed: &[RunId]) {
        if let Some(pair) =
            listed.windows(2).find(|pair| self.runs[&pair[0]].first <= self.runs[&pair[1]].first)
        {
            self.report(
                Fault::RerunOutOfPlace,
                format!("{} is listed before {}", self.describe(pair[0]), self.describe(pair[1])),
            );
        }
        if let Some(id) = listed.iter().find(|id| self.runs[id].start.purpose == Purpose::Shadow) {
            self.report(Fault::ShadowCounts, format!("{} is listed", self.describe(*id)));
        }
    }
}
