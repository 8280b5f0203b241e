//! Keeps the results of one node's tasks, and decides which failures last.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use super::proof::Proof;
use super::{ProofState, Task};
use crate::text::{one_line, shorten};

/// Keeps the statuses of all tasks within one message between nodes.
pub const MAX_ERROR_CHARS: usize = 400;
/// Further subjects of a task are left out. Replacing old ones would keep every failure from lasting.
pub(super) const MAX_SUBJECTS: usize = 1000;

/// Gives a board the clock and the log that this crate may not use.
pub trait TaskHost: Debug + Send + Sync {
    /// Returns the time since any fixed moment. It never goes back.
    fn elapsed(&self) -> Duration;

    /// `subject` is empty for a task without subjects.
    fn log(&self, task: Task, subject: &str, event: TaskEvent<'_>);
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TaskEvent<'a> {
    /// Comes at the 1st, 2nd, 4th, 8th, ... failure in a row, and at the one with which the failure lasts.
    Failure {
        error: &'a str,
        tries: u64,
        is_lasting: bool,
    },
    Recovery {
        was_lasting: bool,
    },
}

/// How a task stands. The durations are ages, so a jump of the cluster's time does not change them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskStatus {
    pub task: Task,
    pub success_age: Option<Duration>,
    /// The age and text of the outage's latest error. Without an outage, those of the last error ever.
    pub error: Option<(Duration, String)>,
    pub outage: Option<TaskOutage>,
}

/// Describes the subject that has failed for the longest time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TaskOutage {
    pub age: Duration,
    /// Whether a try has still failed after [`super::TaskRules::patience`].
    pub is_lasting: bool,
    /// How many other subjects fail too.
    pub others: usize,
}

/// The tasks of one node. Clones share their state. The default board logs nothing, and its time stands still.
#[derive(Debug, Clone, Default)]
pub struct TaskBoard {
    host: Option<Arc<dyn TaskHost>>,
    records: Arc<Mutex<BTreeMap<Task, TaskRecord>>>,
}

#[derive(Debug, Default)]
struct TaskRecord {
    last_success: Option<Duration>,
    last_error: Option<(Duration, String)>,
    streaks: BTreeMap<String, Streak>,
    /// When each watched try began. Its future owns the time, so a cancelled try ends too.
    open_tries: Vec<Weak<Duration>>,
    /// Set for a proof of progress that this node owes.
    proof: Option<Proof>,
}

/// The failures of one subject since its last success.
#[derive(Debug, Default)]
struct Streak {
    first: Duration,
    last: Duration,
    tries: u64,
    error: String,
}

impl Streak {
    fn is_lasting(&self, task: Task) -> bool {
        self.last.saturating_sub(self.first) >= task.rules().patience
    }
}

impl TaskBoard {
    #[must_use]
    pub fn new(host: Arc<dyn TaskHost>) -> Self {
        Self { host: Some(host), records: Arc::default() }
    }

    /// Records and logs the result of one try. The error must not contain a secret.
    pub fn record<T, E: Display>(&self, task: Task, result: &Result<T, E>) {
        self.record_for(task, "", result);
    }

    /// Like [`Self::record`], for one of several things that the task looks after, such as a repository. Only a
    /// success of the same subject ends a failure.
    pub fn record_for<T, E: Display>(&self, task: Task, subject: impl Display, result: &Result<T, E>) {
        match result {
            Ok(_) => self.record_success(task, &subject.to_string()),
            Err(error) => self.record_failure(task, &subject.to_string(), &error.to_string()),
        }
    }

    /// [`Self::record_for`] for a caller without a `Result`.
    pub fn record_success(&self, task: Task, subject: &str) {
        let now = self.now();
        self.records.lock().entry(task).or_default().last_success = Some(now);
        self.end_streak(task, subject);
    }

    fn end_streak(&self, task: Task, subject: &str) {
        let ended = self.records.lock().get_mut(&task).and_then(|record| record.streaks.remove(subject));
        if let Some((host, streak)) = self.host.as_ref().zip(ended) {
            host.log(task, subject, TaskEvent::Recovery { was_lasting: streak.is_lasting(task) });
        }
    }

    /// [`Self::record_for`] for a caller without a `Result`.
    pub fn record_failure(&self, task: Task, subject: &str, error: &str) {
        let now = self.now();
        let event = self.records.lock().entry(task).or_default().add_failure(task, subject, error, now);
        if let Some((host, event)) = self.host.as_ref().zip(event) {
            host.log(task, subject, event);
        }
    }

    /// Runs one try. Past [`super::TaskRules::longest_try`] it counts as a lasting failure, but goes on. The caller
    /// records its result.
    pub fn watch<F: Future>(&self, task: Task, work: F) -> impl Future<Output = F::Output> + use<F> {
        let began = Arc::new(self.now());
        let mut records = self.records.lock();
        let tries = &mut records.entry(task).or_default().open_tries;
        tries.retain(|one| one.strong_count() > 0);
        tries.push(Arc::downgrade(&began));
        // Without the box, the returned future would have twice the size of `work`.
        let work = Box::pin(work);
        async move {
            let _open = began;
            work.await
        }
    }

    /// Runs one try of a proof of progress, and records its result. The proof ages while the try hangs.
    pub async fn prove<E: Display>(&self, task: Task, work: impl Future<Output = Result<(), E>>) {
        let began = self.now();
        self.records.lock().entry(task).or_default().proof.get_or_insert(Proof::new(began));

        match work.await {
            Ok(()) => self.record_proof(task, self.now().saturating_sub(began)),
            Err(error) => self.record_failure(task, "", &error.to_string()),
        }
    }

    /// Records that a try of a proof has succeeded, and that it began `age` ago.
    pub fn record_proof(&self, task: Task, age: Duration) {
        let now = self.now();
        let began = now.saturating_sub(age);
        let is_timely = {
            let mut records = self.records.lock();
            let record = records.entry(task).or_default();
            record.last_success = record.last_success.max(Some(began));
            record.proof.get_or_insert(Proof::new(began)).renew(began, now)
        };

        if is_timely {
            self.end_streak(task, "");
        } else {
            self.record_failure(task, "", &format!("the last try took {:.1} s", age.as_secs_f64()));
        }
    }

    /// Counts a proof as due from now on, for a node that could not have renewed it so far.
    pub fn excuse_proof(&self, task: Task) {
        let now = self.now();
        let mut records = self.records.lock();
        let record = records.entry(task).or_default();
        record.proof = Some(Proof::new(now));
        record.streaks.clear();
    }

    /// Returns the state of each proof that this node owes, in the order of [`Task::ALL`].
    #[must_use]
    pub fn proofs(&self) -> Vec<(Task, ProofState)> {
        let now = self.now();
        let records = self.records.lock();
        records.iter().filter_map(|(task, record)| Some((*task, record.proof?.state(now)))).collect()
    }

    /// Returns the time since a task last succeeded. If it never has, the time since the node started.
    #[must_use]
    pub fn success_age(&self, task: Task) -> Duration {
        let last_success = self.records.lock().get(&task).and_then(|record| record.last_success);
        self.now().saturating_sub(last_success.unwrap_or_default())
    }

    /// Forgets the failures of subjects that are gone. `exists` must not use the board.
    pub fn retain_subjects(&self, task: Task, exists: impl Fn(&str) -> bool) {
        if let Some(record) = self.records.lock().get_mut(&task) {
            record.streaks.retain(|subject, _| exists(subject));
        }
    }

    /// Forgets the tasks that only a leader runs, because this node will not try them again.
    pub fn forget_leader_tasks(&self) {
        self.records.lock().retain(|task, _| !task.rules().is_of_leader);
    }

    /// Lists the tasks that have recorded anything, in the order of [`Task::ALL`].
    #[must_use]
    pub fn statuses(&self) -> Vec<TaskStatus> {
        let now = self.now();
        let mut records = self.records.lock();
        let all = records.iter_mut().map(|(task, record)| record.status(*task, now));
        all.filter(|status| status.success_age.is_some() || status.error.is_some()).collect()
    }

    fn now(&self) -> Duration {
        self.host.as_ref().map_or(Duration::ZERO, |host| host.elapsed())
    }
}

impl TaskRecord {
    fn expire(&mut self, task: Task, now: Duration) {
        if let Some(expiry) = task.rules().expiry {
            self.streaks.retain(|_, streak| now.saturating_sub(streak.last) < expiry);
        }
    }

    fn add_failure<'a>(
        &mut self,
        task: Task,
        subject: &str,
        error: &'a str,
        now: Duration,
    ) -> Option<TaskEvent<'a>> {
        self.expire(task, now);
        let separator = if subject.is_empty() { "" } else { ": " };
        let text = shorten(&one_line(&format!("{subject}{separator}{error}")), MAX_ERROR_CHARS);
        self.last_error = Some((now, text.clone()));
        if self.streaks.len() >= MAX_SUBJECTS && !self.streaks.contains_key(subject) {
            return None;
        }
        let streak =
            self.streaks.entry(subject.to_owned()).or_insert(Streak { first: now, ..Streak::default() });
        let was_lasting = streak.is_lasting(task);
        *streak = Streak { first: streak.first, last: now, tries: streak.tries + 1, error: text };
        let is_lasting = streak.is_lasting(task);
        let is_news = streak.tries.is_power_of_two() || is_lasting != was_lasting;
        is_news.then_some(TaskEvent::Failure { error, tries: streak.tries, is_lasting })
    }

    fn proof_status(&self, task: Task, proof: Proof, now: Duration) -> TaskStatus {
        let state = proof.state(now);
        let age = proof.age(now);
        let is_lasting = state >= ProofState::Overdue;
        let outage = (state != ProofState::Fresh).then_some(TaskOutage { age, is_lasting, others: 0 });

        // A try that hangs leaves no error.
        let error = if outage.is_some() && self.streaks.is_empty() {
            Some((now, format!("no answer for {} s", age.as_secs())))
        } else {
            self.last_error.clone()
        };

        TaskStatus {
            task,
            success_age: self.last_success.map(|at| now.saturating_sub(at)),
            error: error.map(|(at, text)| (now.saturating_sub(at), text)),
            outage,
        }
    }

    fn status(&mut self, task: Task, now: Duration) -> TaskStatus {
        if let Some(proof) = self.proof {
            return self.proof_status(task, proof, now);
        }

        self.expire(task, now);
        let age = |at| now.saturating_sub(at);
        let limit = task.rules().longest_try;
        let oldest_try = self.open_tries.iter().find_map(Weak::upgrade);
        if let Some(overdue) = oldest_try.and_then(|began| age(*began).checked_sub(limit)) {
            return TaskStatus {
                task,
                success_age: self.last_success.map(age),
                error: Some((
                    overdue,
                    format!("a try has not ended within {} minutes", limit.as_secs() / 60),
                )),
                outage: Some(TaskOutage { age: overdue, is_lasting: true, others: self.streaks.len() }),
            };
        }
        let worst = self.streaks.values().min_by_key(|streak| (!streak.is_lasting(task), streak.first));
        let error =
            worst.map(|streak| (streak.last, streak.error.clone())).or_else(|| self.last_error.clone());
        TaskStatus {
            task,
            success_age: self.last_success.map(age),
            error: error.map(|(at, text)| (age(at), text)),
            outage: worst.map(|streak| TaskOutage {
                age: age(streak.first),
                is_lasting: streak.is_lasting(task),
                others: self.streaks.len() - 1,
            }),
        }
    }
}
