//! Puts the commit of a trial into a mirror. No ref points to it, and a marker file tells it from pushed commits.

use std::path::{Path, PathBuf};

use domain::{Event, RepoId};

use super::git::Git;
use super::layout::TRIAL_MARKERS;
use super::{Error, Mirrors, Source};

/// A marker is empty until all objects of its trial are in the mirror.
const COMPLETE: &[u8] = b"complete";
/// Keeps git from holding a large file in memory.
const STREAMING: [&str; 2] = ["-c", "core.bigFileThreshold=16m"];

fn refused(why: impl Into<String>) -> Error {
    Error::Trial { why: why.into() }
}

fn io_error(source: std::io::Error) -> Error {
    Error::Io { action: "store a trial".to_owned(), source }
}

/// Returns whether `commit` is that of a trial whose unpacking was interrupted. Blocking.
pub(super) fn is_incomplete(mirror: &Path, commit: &str) -> bool {
    std::fs::read(mirror.join(TRIAL_MARKERS).join(commit)).is_ok_and(|text| text != COMPLETE)
}

impl Mirrors {
    /// Makes sure that the mirror has the commit of a trial. Does nothing for other events. `repo` identifies the
    /// repository, and `pack` has the trial's changes unless they are no longer kept.
    ///
    /// # Errors
    /// [`Error::Trial`], or git's failure.
    pub async fn ensure_trial(&self, pack: Option<&[u8]>, event: &Event, repo: Source) -> Result<(), Error> {
        self.run_operation(|| self.unpack_trial(pack, event, repo.clone())).await
    }

    async fn unpack_trial(&self, pack: Option<&[u8]>, event: &Event, repo: Source) -> Result<(), Error> {
        let Some(trial) = &*event.trial else { return Ok(()) };
        let dir = self.dir(repo.repo);
        let marker = self.trial_marker(repo.repo, &event.commit);
        let own = Source { git_ref: String::new(), commit: event.commit.clone(), ..repo.clone() };
        // A marker outlasts the eviction and the repair of its mirror, so it does not prove that the commit is there.
        if tokio::fs::read(&marker).await.is_ok_and(|text| text == COMPLETE)
            && self.ensure_commit(&own).await.is_ok()
        {
            return Ok(());
        }
        let pack = pack.ok_or_else(|| refused("they are no longer kept; send them again"))?;
        match self.ensure_commit(&Source { git_ref: String::new(), commit: trial.base.clone(), ..repo }).await
        {
            Err(error @ Error::NoSuchCommit { .. }) => {
                return Err(refused(format!("their base {error}; run `git fetch --prune`, and try again")));
            }
            found => drop(found?),
        }
        let lock = self.lock(&dir);
        let _guard = lock.lock().await;
        tokio::fs::create_dir_all(dir.join(TRIAL_MARKERS)).await.map_err(io_error)?;
        let temporary = tempfile::tempdir_in(&dir).map_err(io_error)?;
        let checked = self.check_pack(&dir, temporary.path(), pack, &event.commit).await?;
        tokio::fs::write(&marker, "").await.map_err(io_error)?;
        // Loose objects, because a pack for each trial would slow git down.
        let unpack = [&STREAMING[..], &["unpack-objects", "-q"]].concat();
        Git::new(&dir, self.fetch_timeout).with_input(&checked).run(&unpack).await?;
        if self.resolve(&dir, &format!("{}^", event.commit)).await.as_ref() != Some(&trial.base) {
            return Err(refused(format!("{} is not the parent of their commit", trial.base)));
        }
        tokio::fs::write(&marker, COMPLETE).await.map_err(io_error)
    }

    /// Returns whether a commit came into the mirror with a trial. It may have been pushed since.
    pub async fn is_trial(&self, repo: RepoId, commit: &str) -> bool {
        tokio::fs::try_exists(self.trial_marker(repo, commit)).await.unwrap_or(true)
    }

    fn trial_marker(&self, repo: RepoId, commit: &str) -> PathBuf {
        self.dir(repo).join(TRIAL_MARKERS).join(commit)
    }

    /// Completes a thin pack in `temporary`, and returns its path. Fails unless its objects are well-formed and
    /// `commit` is its only commit, because no other would be marked.
    async fn check_pack(
        &self,
        dir: &Path,
        temporary: &Path,
        pack: &[u8],
        commit: &str,
    ) -> Result<PathBuf, Error> {
        let thin = temporary.join("thin");
        let whole = temporary.join("whole.pack");
        tokio::fs::write(&thin, pack).await.map_err(io_error)?;
        // Git runs in the mirror, whose own path may be relative.
        let name = whole.strip_prefix(temporary.parent().unwrap_or(dir)).unwrap_or(&whole).to_string_lossy();
        let index = [&STREAMING[..], &["index-pack", "--stdin", "--fix-thin", "--strict", &name]].concat();
        Git::new(dir, self.fetch_timeout).with_input(&thin).run(&index).await?;
        let list = [&STREAMING[..], &["verify-pack", "--verbose", &name]].concat();
        let listed = Git::new(dir, self.fetch_timeout).run(&list).await?;
        let listed = String::from_utf8_lossy(&listed);
        let objects = listed.lines().filter_map(|line| line.split_once(' '));
        let commits = objects.filter(|(_, rest)| rest.starts_with("commit ") || rest.starts_with("tag "));
        let mut has_own = false;
        for (id, _) in commits {
            has_own |= id == commit;
            // `--fix-thin` adds the base if the commit is stored as a difference to it.
            if id != commit && self.resolve(dir, id).await.is_none() {
                return Err(refused(format!("they contain another commit, {id}")));
            }
        }
        if has_own {
            Ok(whole.clone())
        } else {
            Err(refused(format!("they do not contain the commit {commit}")))
        }
    }
}
