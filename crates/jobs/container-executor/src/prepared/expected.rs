//! The containers that a node expects to need: one for each job that it has run lately, or that a run needs next.

use std::fs::File;
use std::time::{Duration, Instant};

use containers::{ContainerId, FirstProcess};

use super::recurring_job::RecurringJob;
use super::template::Template;
use super::warm_directory::WarmDirectory;

/// A container is kept for this long after a job has asked for it.
const MAX_IDLE: Duration = Duration::from_secs(3600);
/// Jobs beyond the limit of containers are remembered too, for the time when a run needs them next.
const MAX_REMEMBERED: usize = 512;

pub(super) struct WarmContainer {
    pub(super) id: ContainerId,
    pub(super) directory: WarmDirectory,
    pub(super) first_process: Option<FirstProcess>,
    /// The container ends when this is closed, unless it has the permit of a job.
    pub(super) permit_lock: File,
    pub(super) started_at: Instant,
}

struct Entry {
    /// None for an ad hoc job, and for a guess at a job that has not run here.
    job: Option<RecurringJob>,
    template: Template,
    asked_at: Instant,
    waiting: Option<WarmContainer>,
}

impl Entry {
    fn is_due(&self) -> bool {
        self.asked_at.elapsed() <= MAX_IDLE
    }
}

#[derive(Default)]
pub(super) struct Expected {
    /// The most recently asked for comes first.
    entries: Vec<Entry>,
    /// Containers whose entry is gone.
    unwanted: Vec<WarmContainer>,
}

impl Expected {
    /// Asks for one container for the job. It replaces the one in the job's former slot.
    pub(super) fn ask(&mut self, job: Option<RecurringJob>, template: Template) {
        let is_its = |entry: &Entry| match job {
            Some(_) => entry.job == job && entry.template.is_like_in_any_slot(&template),
            None => entry.job.is_none() && entry.template.is_like(&template),
        };
        let known = self.entries.iter().position(is_its).map(|at| self.entries.remove(at));
        let is_like = known.as_ref().is_some_and(|known| known.template.is_like(&template));
        let mut waiting = known.and_then(|known| known.waiting);
        self.unwanted.extend(waiting.take_if(|_| !is_like));
        self.entries.insert(0, Entry { job, template, asked_at: Instant::now(), waiting });
    }

    /// Asks for the container that the job had last. Returns false if it has not run here.
    pub(super) fn ask_again(&mut self, job: &RecurringJob) -> bool {
        let Some(at) = self.entries.iter().position(|entry| entry.job.as_ref() == Some(job)) else {
            return false;
        };
        self.entries[at].asked_at = Instant::now();
        self.entries[..=at].rotate_right(1);
        true
    }

    /// Takes a fitting container: the job's own, then an unassigned one, then the least recently requested.
    pub(super) fn take(&mut self, job: Option<&RecurringJob>, template: &Template) -> Option<WarmContainer> {
        let fitting = self.entries.iter().enumerate().rev();
        let fitting =
            fitting.filter(|(_, entry)| entry.waiting.is_some() && entry.template.is_like(template));
        let (at, entry) =
            fitting.min_by_key(|(_, entry)| (entry.job.as_ref() != job, entry.job.is_some()))?;
        match entry.job {
            Some(_) => self.entries[at].waiting.take(),
            None => self.entries.remove(at).waiting,
        }
    }

    /// Lists the slots in which a container waits for the job, and then those in which one waits for any job.
    pub(super) fn slots_of(&self, job: Option<&RecurringJob>) -> Vec<u16> {
        let slots = |job: Option<&RecurringJob>| {
            let own =
                self.entries.iter().filter(|entry| entry.waiting.is_some() && entry.job.as_ref() == job);
            Vec::from_iter(own.map(|entry| entry.template.spec.slot))
        };
        [slots(job), slots(None)].concat()
    }

    /// Returns the container to start next.
    pub(super) fn missing(&self, limit: usize) -> Option<Template> {
        let missing = self.entries.iter().take(limit).find(|entry| entry.is_due() && entry.waiting.is_none());
        missing.map(|entry| entry.template.clone())
    }

    pub(super) fn add(&mut self, template: &Template, container: WarmContainer) {
        let lacks_it = |entry: &&mut Entry| entry.waiting.is_none() && entry.template.is_like(template);
        match self.entries.iter_mut().find(lacks_it) {
            Some(entry) => entry.waiting = Some(container),
            None => self.unwanted.push(container),
        }
    }

    /// Forgets the jobs whose container cannot be started.
    pub(super) fn give_up(&mut self, template: &Template) {
        self.entries.retain(|entry| entry.waiting.is_some() || !entry.template.is_like(template));
    }

    /// Gives up these containers, so that their jobs get new ones.
    pub(super) fn discard(&mut self, ids: &[ContainerId]) {
        for entry in &mut self.entries {
            self.unwanted.extend(entry.waiting.take_if(|own| ids.contains(&own.id)));
        }
    }

    /// Takes the containers that are beyond the limit, or too old.
    pub(super) fn take_unwanted(&mut self, limit: usize) -> Vec<WarmContainer> {
        for (rank, entry) in self.entries.iter_mut().enumerate() {
            let is_wanted = rank < limit && entry.is_due();
            self.unwanted
                .extend(entry.waiting.take_if(|own| !is_wanted || own.started_at.elapsed() > MAX_IDLE));
        }
        self.entries.truncate(MAX_REMEMBERED.max(limit));
        std::mem::take(&mut self.unwanted)
    }

    pub(super) fn waiting(&self) -> impl Iterator<Item = &WarmContainer> {
        self.entries.iter().flat_map(|entry| &entry.waiting)
    }
}
