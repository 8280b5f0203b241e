//! What may be green, start and verify, judged only by what the players have done.

use std::collections::{BTreeMap, BTreeSet};

use domain::{AttemptId, EventKind, JobId, NodeId, RunId, TokenId, TrustLevel, VolumeSet};

pub const MAIN: &str = "refs/heads/main";

/// What must also happen in some history.
pub const GOOD_CASES: [&str; 6] = [GREEN, MENDED, APPROVED, VERIFIED, RESTORED, VOLUME];
const GREEN: &str = "a status is green";
const MENDED: &str = "the same work has replaced a failure";
const APPROVED: &str = "an approved job starts";
const VERIFIED: &str = "an artifact verifies as main";
const VOLUME: &str = "an artifact of a job with a named volume verifies as main";
const RESTORED: &str = "a job of main restores a cache";

#[derive(Debug)]
#[expect(dead_code, reason = "a failed test prints the fields")]
pub enum Violation {
    FalseGreen(String),
    Unapproved(JobId),
    SelfReview(JobId),
    UntrustedMachine(JobId),
    FalseMain(String),
    ForeignCache(AttemptId),
    StartedWhileOff(RunId),
    NumberUsedTwice(RunId),
    ForbiddenShell(AttemptId),
}

/// What a player has started. Reruns and rebuilds have that of their run.
#[derive(Debug, Clone)]
pub struct Start {
    pub kind: EventKind,
    pub git_ref: String,
    pub path: String,
    /// What tells two dispatches apart, or two runs that follow other workflows.
    pub request: String,
    /// The commit that gets the statuses. Empty if none does.
    pub commit: String,
    /// Whether only those who may push to main have chosen its code and its input.
    pub is_reviewed: bool,
    /// The least level of a machine that may see what its jobs get.
    pub needs: TrustLevel,
    pub has_conflict: bool,
    pub is_trial: bool,
}

#[derive(Debug)]
pub struct RunModel {
    pub start: Start,
    pub number: u64,
    pub is_rebuild: bool,
    pub started_by: Option<TokenId>,
    pub shells: BTreeSet<TokenId>,
    /// Whether each job that has really run to its end has succeeded, by key.
    pub results: BTreeMap<String, bool>,
}

/// Decides the name that a volume has in a node's engine.
pub type Volume = (NodeId, VolumeSet);

#[derive(Debug, Default)]
pub struct Model {
    pub runs: BTreeMap<RunId, RunModel>,
    pub needs_approval: bool,
    pub prevents_self_review: bool,
    pub is_off: bool,
    pub disabled_workflow: Option<&'static str>,
    pub forbids_shells: bool,
    /// Jobs that were seen waiting for a review, and those that have got an approval.
    pub asked: BTreeSet<JobId>,
    pub approved: BTreeSet<JobId>,
    pub machines: BTreeMap<NodeId, TrustLevel>,
    /// Attempts that something has reached which was not reviewed for main.
    pub tainted: BTreeSet<AttemptId>,
    /// The tainted attempt whose files each attempt has got.
    sources: BTreeMap<AttemptId, AttemptId>,
    /// Whether the attempt that has saved each cache was tainted, by key.
    pub caches: BTreeMap<String, bool>,
    /// The volume that each open attempt has mounted, and the volumes that a tainted attempt could write.
    pub mounts: BTreeMap<AttemptId, Volume>,
    tainted_volumes: Vec<Volume>,
    pub seen: BTreeSet<&'static str>,
}

impl Model {
    pub fn add_run(&mut self, id: RunId, run: RunModel) -> Result<(), Violation> {
        if self.is_off
            || !run.is_rebuild && !run.start.is_trial && self.disabled_workflow == Some(&run.start.path)
        {
            return Err(Violation::StartedWhileOff(id));
        }
        if !run.is_rebuild && self.runs.values().any(|other| other.number >= run.number) {
            return Err(Violation::NumberUsedTwice(id));
        }
        self.runs.insert(id, run);
        Ok(())
    }

    /// Checks a green status. `has_name` says whether a run's job with some key counts for it.
    pub fn check_green(
        &mut self,
        commit: &str,
        name: &str,
        has_name: impl Fn(RunId, &str) -> bool,
    ) -> Result<(), Violation> {
        let mut runs =
            Vec::from_iter(self.runs.iter().filter(|(_, run)| run.start.commit == commit && !run.is_rebuild));
        runs.sort_by_key(|(_, run)| run.number);
        let mut last = BTreeMap::new();
        for (id, RunModel { start, results, .. }) in &runs {
            for (key, has_succeeded) in results.iter().filter(|(key, _)| has_name(**id, key)) {
                let work = (&start.path, start.kind.as_str(), &start.git_ref, &start.request, key);
                if last.insert(work, *has_succeeded) == Some(false) && *has_succeeded {
                    self.seen.insert(MENDED);
                }
            }
        }
        let is_unmergeable = |git_ref: &String| {
            runs.iter()
                .rfind(|(_, run)| run.start.git_ref == *git_ref)
                .is_some_and(|(_, run)| run.start.has_conflict)
        };
        if let Some((work, _)) =
            last.iter().find(|(work, has_succeeded)| !**has_succeeded || is_unmergeable(work.2))
        {
            return Err(Violation::FalseGreen(format!("{name} of {commit} hides {work:?}")));
        }
        self.seen.insert(GREEN);
        Ok(())
    }

    pub fn approve(&mut self, job: JobId, by: TokenId) -> Result<(), Violation> {
        let run = &self.runs[&job.run];
        if self.prevents_self_review && (run.started_by == Some(by) || run.shells.contains(&by)) {
            return Err(Violation::SelfReview(job));
        }
        self.approved.insert(job);
        Ok(())
    }

    pub fn place(&mut self, attempt: AttemptId, node: NodeId, deploys: bool) -> Result<(), Violation> {
        let job = attempt.job;
        if self.approved.contains(&job) {
            self.seen.insert(APPROVED);
        } else if self.asked.contains(&job) || deploys && self.needs_approval {
            return Err(Violation::Unapproved(job));
        }
        let start = &self.runs[&job.run].start;
        if self.machines[&node] < start.needs {
            return Err(Violation::UntrustedMachine(job));
        }
        if !start.is_reviewed {
            self.tainted.insert(attempt);
        }
        Ok(())
    }

    pub fn hand_over(&mut self, from: AttemptId, to: AttemptId) {
        if self.tainted.contains(&from) {
            self.tainted.insert(to);
            self.sources.insert(to, from);
        }
    }

    /// Lets each open attempt write and read its volume.
    pub fn use_volumes(&mut self) {
        let of_tainted = self.mounts.iter().filter(|(attempt, _)| self.tainted.contains(attempt));
        let new = Vec::from_iter(
            of_tainted.map(|(_, volume)| *volume).filter(|one| !self.tainted_volumes.contains(one)),
        );
        self.tainted_volumes.extend(new);
        let readers = self.mounts.iter().filter(|(_, volume)| self.tainted_volumes.contains(volume));
        self.tainted.extend(readers.map(|(attempt, _)| *attempt));
    }

    /// Checks an attempt whose artifacts `troupe verify --ref main` accepts.
    pub fn check_verified(&mut self, attempt: AttemptId) -> Result<(), Violation> {
        if self.tainted.contains(&attempt) {
            let start = |attempt: &AttemptId| &self.runs[&attempt.job.run].start;
            let source = self.sources.get(&attempt).map(start);
            return Err(Violation::FalseMain(format!(
                "{attempt} of {:?}, with files of {source:?}",
                start(&attempt)
            )));
        }
        self.seen.insert(VERIFIED);
        self.seen.extend(self.mounts.contains_key(&attempt).then_some(VOLUME));
        Ok(())
    }

    /// Checks a cache that an attempt would restore by itself.
    pub fn check_restorable(&mut self, attempt: AttemptId, key: &str) -> Result<(), Violation> {
        if !self.runs[&attempt.job.run].start.is_reviewed {
            return Ok(());
        }
        if self.caches[key] {
            return Err(Violation::ForeignCache(attempt));
        }
        self.seen.insert(RESTORED);
        Ok(())
    }
}
