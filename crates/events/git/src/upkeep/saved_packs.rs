//! Carries commits that the server may no longer have over the eviction or the repair of their mirror.
//!
//! An orphan is a commit on no branch or tag: one from before a forced push, a trial, or a merge. A rerun may need it.
//! The caller of each function must hold the mirror's lock.

use std::fs;
use std::path::Path;

use super::damage;
use super::files::{self, ORPHANS, SALVAGED, in_thread};
use crate::git::{Git, IGNORED_FSCK_ERRORS};
use crate::{Error, Mirrors, trial};

impl Mirrors {
    /// Writes a pack with what the orphans have beyond the default branch. Other branches may be gone when it is read.
    pub(super) async fn save_orphans(&self, mirror: &Path) -> Result<(), Error> {
        let mut revisions = self.list_orphans(mirror).await?;
        if revisions.is_empty() {
            return Ok(());
        }
        revisions.extend(self.resolve(mirror, "HEAD").await.map(|tip| format!("^{tip}")));
        let input = in_thread("list commits in", mirror, move |mirror| {
            fs::create_dir_all(mirror.join(ORPHANS))?;
            let input = mirror.join("TROUPE_ORPHANS");
            fs::write(&input, revisions.join("\n") + "\n").map(|()| input)
        });
        let input = input.await?;
        let prefix = format!("{ORPHANS}/pack");
        let pack = ["pack-objects", "--quiet", "--revs", "--non-empty", "--delta-base-offset", &prefix];
        Git::new(mirror, self.fetch_timeout).with_input(&input).run(&pack).await.map(drop)
    }

    /// Returns commits whose histories together have all orphans.
    async fn list_orphans(&self, mirror: &Path) -> Result<Vec<String>, Error> {
        let git = Git::new(mirror, self.fetch_timeout);
        // Any branch may be squashed and deleted while the mirror is gone.
        let of_refs = git.run(&["rev-parse", "--all"]).await?;
        let mut tips = Vec::from_iter(String::from_utf8_lossy(&of_refs).lines().map(str::to_owned));
        let report = git.run(&["fsck", "--connectivity-only", "--dangling", "--no-progress"]).await;
        if matches!(report, Err(Error::Failed { .. })) {
            // This command names missing objects on its standard output, where nothing looks for damage.
            damage::mark_as_suspect(mirror).await;
        }
        let report = report?;
        let report = String::from_utf8_lossy(&report);
        let dangling = report.lines().filter_map(|line| line.strip_prefix("dangling commit "));
        tips.extend(dangling.filter(|commit| !trial::is_incomplete(mirror, commit)).map(str::to_owned));
        Ok(tips)
    }

    /// Takes the saved orphans back in. Call after a fetch, which brings the commits that they build on.
    pub(crate) async fn restore_orphans(&self, mirror: &Path) -> Result<(), Error> {
        self.import_packs(mirror, &mirror.join(ORPHANS)).await
    }

    /// Takes the sound packs of a damaged mirror back in. Call after a fetch.
    pub(crate) async fn restore_salvaged(&self, mirror: &Path) -> Result<(), Error> {
        let salvaged = mirror.join(SALVAGED);
        if !salvaged.exists() {
            return Ok(());
        }
        self.import_packs(mirror, &salvaged).await?;
        // A full disk also makes a sound pack fail, so the others expire with the orphans.
        in_thread("keep the unused packs of", mirror, move |mirror| {
            for pack in files::packs_in(&salvaged)? {
                fs::create_dir_all(mirror.join(ORPHANS))?;
                fs::rename(&pack, mirror.join(ORPHANS).join(files::name(&pack)))?;
            }
            safe_fs::remove_tree(&salvaged)
        })
        .await
    }

    /// Moves packs into the mirror. One stays behind if it is damaged, or refers to an object that the mirror lacks.
    async fn import_packs(&self, mirror: &Path, directory: &Path) -> Result<(), Error> {
        let mut packs = in_thread("list", directory, files::packs_in).await?;
        // A pack may build on earlier ones.
        packs.sort_by_cached_key(|pack| pack.metadata().and_then(|file| file.modified()).ok());
        let strict = format!("--strict={}", IGNORED_FSCK_ERRORS.map(|id| format!("{id}=ignore")).join(","));
        for pack in packs {
            let git = Git::new(mirror, self.fetch_timeout).with_input(&pack);
            match git.run(&["index-pack", "--stdin", &strict]).await {
                Ok(_) => in_thread("remove", &pack, safe_fs::remove_tree).await?,
                Err(error) => tracing::warn!(pack = %pack.display(), %error, "cannot use a saved pack"),
            }
        }
        Ok(())
    }
}
