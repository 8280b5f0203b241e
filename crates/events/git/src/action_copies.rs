//! Moves the commits of public actions between a mirror and the cluster's copies (docs/adr/0105).

use std::fmt::Debug;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::Arc;

use domain::Timestamp;
use egress::Refused;
use futures::future::BoxFuture;

use super::clone_url::Credentials;
use super::git::Git;
use super::text::contains_any;
use super::{ActionRepository, Error, Mirrors, ResolvedRef, blocking};

/// A new mirror has the format SHA-1, and takes no pack of another.
const SHA1_DIGITS: usize = 40;

/// What a ref named when its server last answered.
#[derive(Debug, Clone)]
pub struct KeptRef {
    pub resolved: ResolvedRef,
    pub confirmed_at: Timestamp,
}

/// The copies that all nodes can read. `url` has no credentials.
pub trait ActionCopies: Debug + Send + Sync {
    fn find(&self, url: &str, git_ref: &str) -> Option<KeptRef>;
    /// Returns whether [`Self::keep`] would record something new.
    fn is_due(&self, url: &str, git_ref: &str, resolved: &ResolvedRef) -> bool;
    fn keep<'a>(
        &'a self,
        url: &'a str,
        git_ref: &'a str,
        resolved: &'a ResolvedRef,
        pack: File,
    ) -> BoxFuture<'a, io::Result<()>>;
    /// Returns a pack with the commit, if there is one.
    fn open<'a>(&'a self, url: &'a str, commit: &'a str) -> BoxFuture<'a, io::Result<Option<File>>>;
}

impl Mirrors {
    #[must_use]
    pub fn with_action_copies(mut self, copies: Arc<dyn ActionCopies>) -> Self {
        self.action_copies = Some(copies);
        self
    }

    /// A private repository has no copies, because only its server can say who may read it.
    fn copies_of(&self, repository: &ActionRepository) -> Option<&dyn ActionCopies> {
        self.action_copies.as_deref().filter(|_| *repository.url.credentials() == Credentials::Nobody)
    }

    #[must_use]
    pub fn last_known_action(&self, repository: &ActionRepository, git_ref: &str) -> Option<KeptRef> {
        self.copies_of(repository)?.find(&repository.url.redacted(), git_ref)
    }

    /// Gives the cluster a copy of what [`Self::resolve_action`] has just returned for `git_ref`.
    ///
    /// # Errors
    /// Fails if git cannot pack the commit, or the cluster does not take it.
    pub async fn keep_action(
        &self,
        repository: &ActionRepository,
        git_ref: &str,
        resolved: &ResolvedRef,
    ) -> Result<(), Error> {
        let url = repository.url.redacted();
        let copies = self.copies_of(repository).filter(|_| resolved.commit.len() == SHA1_DIGITS);
        let Some(copies) = copies.filter(|copies| copies.is_due(&url, git_ref, resolved)) else {
            return Ok(());
        };

        let mirror = self.action_mirror(repository);
        let pack = self.run_operation(|| self.pack_alone(&mirror, &resolved.commit)).await?;
        copies.keep(&url, git_ref, resolved, pack).await.map_err(io_error("keep a copy of the action"))
    }

    /// Packs a commit and its files, without history.
    async fn pack_alone(&self, mirror: &Path, commit: &str) -> Result<File, Error> {
        let failed = || io_error("pack the action");
        let _guard = self.open_action_mirror(mirror).await?;
        let folder = tempfile::tempdir_in(mirror).map_err(failed())?;
        let revisions = folder.path().join("revisions");
        fs::write(&revisions, format!("--shallow {commit}\n{commit}\n")).map_err(failed())?;

        let base = folder.path().join("pack");
        let args = ["pack-objects".as_ref(), "--quiet".as_ref(), "--revs".as_ref(), base.as_os_str()];
        let name = Git::new(mirror, self.fetch_timeout).with_input(&revisions).run(&args).await?;
        let name = String::from_utf8_lossy(&name);
        File::open(folder.path().join(format!("pack-{}.pack", name.trim()))).map_err(failed())
    }

    /// Adds a commit to the mirror from the cluster's copy, if there is one. The caller holds the mirror's lock. Git
    /// computes the ids of the objects, so a copy cannot pass for another commit.
    pub(super) async fn restore_action(
        &self,
        repository: &ActionRepository,
        mirror: &Path,
        commit: &str,
    ) -> Result<(), Error> {
        let failed = || io_error("read the cluster's copy of the action");
        let Some(copies) = self.copies_of(repository) else { return Ok(()) };
        let Some(mut pack) = copies.open(&repository.url.redacted(), commit).await.map_err(failed())? else {
            return Ok(());
        };

        let input = tempfile::NamedTempFile::new_in(mirror).map_err(failed())?;
        let mut to = input.reopen().map_err(failed())?;
        let shallow = mirror.join("shallow");
        let line = format!("{commit}\n");
        blocking("copy the action's pack", move || {
            io::copy(&mut pack, &mut to)?;
            // Without this line, git would miss the commit's parents.
            File::options().create(true).append(true).open(shallow)?.write_all(line.as_bytes())
        })
        .await?;

        Git::new(mirror, self.fetch_timeout).with_input(input.path()).run(&["index-pack", "--stdin"]).await?;
        let kept = format!("refs/troupe/{commit}");
        Git::new(mirror, self.fetch_timeout).run(&["update-ref", &kept, commit]).await.map(drop)
    }
}

fn io_error(action: &'static str) -> impl FnOnce(io::Error) -> Error {
    move |source| Error::Io { action: action.to_owned(), source }
}

impl Error {
    /// Returns whether a server has failed to answer. If it says that a repository is gone or blocked, it has answered.
    #[must_use]
    pub fn is_outage(&self) -> bool {
        match self {
            Self::Failed { stderr, .. } => {
                !contains_any(stderr, &["returned error: 410", "returned error: 451"])
            }
            Self::Refused { source, .. } => {
                !matches!(source, Refused::Private { .. } | Refused::Never { .. })
            }
            Self::TimedOut { .. } | Self::Silent { .. } => true,
            _ => false,
        }
    }
}
