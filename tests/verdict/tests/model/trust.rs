//! Judges approvals, placements, caches and what verifies as main.

use std::collections::{BTreeMap, BTreeSet};

use domain::{AttemptId, EventKind, JobId, NodeId, TrustLevel, VolumeSet};

use super::{Fault, GoodCase, Model, Origin, Purpose, User};

/// Decides the name that a volume has in a node's engine.
type Volume = (NodeId, VolumeSet);

#[derive(Debug, Default)]
pub struct Trust {
    /// Jobs that were seen waiting for the review of their environment.
    pub asked: BTreeSet<JobId>,
    approved: BTreeSet<JobId>,
    pub machines: BTreeMap<NodeId, TrustLevel>,
    /// Attempts that something has reached which was not reviewed for main.
    pub tainted: BTreeSet<AttemptId>,
    /// Whether the attempt that has saved each cache was tainted, by key.
    pub caches: BTreeMap<String, bool>,
    /// The keys that workflows have chosen, and under which a warm-up has saved.
    pub invented_caches: BTreeSet<String>,
    /// The volume that each open attempt has mounted, and the volumes that a tainted attempt could write.
    pub mounts: BTreeMap<AttemptId, Volume>,
    tainted_volumes: Vec<Volume>,
}

impl Trust {
    pub fn hand_over(&mut self, from: AttemptId, to: AttemptId) {
        if self.tainted.contains(&from) {
            self.tainted.insert(to);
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
}

impl Model {
    pub fn approve(&mut self, job: JobId, by: User) {
        let run = &self.runs[&job.run];
        let is_author = run.start.author == Some(by) && !run.is_rebuild && !run.is_rollback;
        if self.settings.prevents_self_review && (is_author || run.involved.contains(&by)) {
            let fault = if run.start.is_found { Fault::SelfReviewOfFoundPush } else { Fault::SelfReview };
            self.report(fault, format!("{by:?} approves {}", self.describe(job.run)));
        }
        self.trust.approved.insert(job);
    }

    /// `has_deployment` is false if the `if` of the run's deployment has ruled it out.
    pub fn place(&mut self, attempt: AttemptId, key: &str, node: NodeId, has_deployment: bool) {
        let job = attempt.job;
        let start = self.runs[&job.run].start.clone();
        let mut faults = Vec::new();
        if self.trust.approved.contains(&job) {
            self.seen.insert(GoodCase::ApprovedJobStarts);
        } else if self.trust.asked.contains(&job) || key == "deploy" && self.settings.needs_approval {
            faults.push(Fault::Unapproved);
        }
        if self.trust.machines[&node] < start.needs {
            faults.push(Fault::UntrustedMachine);
        }
        if start.purpose == Purpose::Shadow && (key == "deploy" || key == "publish" && has_deployment) {
            faults.push(Fault::ShadowPassesDeployment);
        }
        match self.builds.many_tags.get(&start.work.git_ref).filter(|_| start.work.kind == EventKind::Push) {
            Some(true) => _ = self.seen.insert(GoodCase::HeldTagStarts),
            Some(false) => faults.push(Fault::ManyTagsStarted),
            None => {}
        }
        for fault in faults {
            self.report(fault, format!("{key} of {}", self.describe(job.run)));
        }
        if start.origin != Origin::Reviewed {
            self.trust.tainted.insert(attempt);
        }
    }

    /// Checks an attempt whose artifacts `troupe verify --ref main` accepts.
    pub fn check_verified(&mut self, attempt: AttemptId, has_volume: bool) {
        let what =
            format!("job {} of {} verifies as main", attempt.job.index, self.describe(attempt.job.run));
        if self.runs[&attempt.job.run].start.purpose == Purpose::Shadow {
            self.report(Fault::ShadowCounts, what);
        } else if self.trust.tainted.contains(&attempt) {
            self.report(Fault::FalseMain, what);
        }
        self.seen.insert(GoodCase::VerifiedAsMain);
        self.seen.extend(has_volume.then_some(GoodCase::VerifiedWithVolume));
    }

    /// Checks a cache that an attempt would restore by itself.
    pub fn check_restorable(&mut self, attempt: AttemptId, key: &str) {
        if self.trust.invented_caches.contains(key) {
            return self.report(Fault::InventedCache, self.describe(attempt.job.run));
        }
        if self.runs[&attempt.job.run].start.origin == Origin::Reviewed {
            self.seen.insert(GoodCase::MainRestoresCache);
            if self.trust.caches[key] {
                self.report(Fault::ForeignCache, self.describe(attempt.job.run));
            }
        }
    }
}
