//! The life of a shortcut: it is found, installed and collected. Only this file asks the rule.

use attempt::error::AttemptError;
use shortcuts::{Denial, JobShortcuts, Stamp, Terms};

/// Why a job does the work itself. `E` is the shortcut's own error.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Miss<E> {
    #[error(transparent)]
    Denied(Denial),
    #[error(transparent)]
    Unfit(E),
    /// The attempt cannot go on, with or without the shortcut.
    #[error(transparent)]
    Fatal(AttemptError),
}

/// Something that a job takes from earlier jobs. The value holds the parts of the job that it needs.
pub(crate) trait Shortcut {
    const TERMS: Terms;
    type Found;
    type Error;
    /// What an ended job offers to [`Self::collect`].
    type Work;

    /// Looks for work with this stamp.
    async fn find(&mut self, stamp: &Stamp) -> Result<Self::Found, Miss<Self::Error>>;

    /// Gives the job what was found. Returns a line for its log.
    async fn install(&mut self, found: Self::Found) -> Result<Option<String>, Miss<Self::Error>>;

    /// Lets the job go on without the shortcut. Returns a line for its log, if the job had anything to gain.
    async fn do_without(&mut self, _miss: Miss<Self::Error>) -> Result<Option<String>, AttemptError> {
        Ok(None)
    }

    /// Keeps the job's work for later jobs with this stamp. Returns a line for its log. The default suits a shortcut
    /// whose work the job's init or another run stores.
    async fn collect(&mut self, _work: Self::Work, _stamp: &Stamp) -> Option<String> {
        None
    }
}

/// Gives a job the shortcut, if it may have it. Returns the line about the hit or miss.
pub(super) async fn take<S: Shortcut>(
    shortcut: &mut S,
    job: &JobShortcuts,
) -> Result<Option<String>, AttemptError> {
    match find_and_install(shortcut, job).await {
        Ok(line) => Ok(line),
        Err(Miss::Fatal(error)) => Err(error),
        Err(miss) => shortcut.do_without(miss).await,
    }
}

async fn find_and_install<S: Shortcut>(
    shortcut: &mut S,
    job: &JobShortcuts,
) -> Result<Option<String>, Miss<S::Error>> {
    let stamp = job.check_may_take(&S::TERMS).map_err(Miss::Denied)?;
    let found = shortcut.find(stamp).await?;
    shortcut.install(found).await
}

/// Keeps a job's work, if later jobs may have it. Returns a line for its log.
pub(super) async fn keep<S: Shortcut>(shortcut: &mut S, job: &JobShortcuts, work: S::Work) -> Option<String> {
    let stamp = job.check_may_keep(&S::TERMS).ok()?;
    shortcut.collect(work, stamp).await
}

/// Returns the stamp with which [`keep`] would keep the job's work.
pub(super) fn stamp_for_keeping<S: Shortcut>(job: &JobShortcuts) -> Option<&Stamp> {
    job.check_may_keep(&S::TERMS).ok()
}

/// Returns why [`take`] would not even look for earlier work.
pub(super) fn denial<S: Shortcut>(job: &JobShortcuts) -> Option<Denial> {
    job.check_may_take(&S::TERMS).err()
}
