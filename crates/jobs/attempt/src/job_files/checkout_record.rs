//! Remembers what is checked out at each path, and turns the plan of a checkout into a request to git.

use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;
use safe_fs::Folder;
use sha2::{Digest, Sha256};
use traced::blocking;

use crate::disk::directories::AttemptDirectory;
use crate::machine::files::{CheckoutPlan, FilesError};
use crate::machine::step::StepContext;

impl CheckoutPlan {
    /// Returns a checkout that replaces everything at its path.
    pub(super) fn into_checkout(
        self,
        step: &StepContext,
        directories: &AttemptDirectory,
        workspace: Folder,
    ) -> git::Checkout {
        git::Checkout {
            spare: None,
            passage: None,
            over: None,
            owner: None,
            mirror: self.mirror,
            origin: self.origin,
            config: self.config,
            // One directory per order: what a step leaves there stays until the attempt ends.
            staging: directories.staging.join(step.order.to_string()),
            workspace,
            path: self.path,
            git_ref: self.git_ref,
            commit: self.commit,
            depth: self.depth,
            tags: self.tags,
            sparse: self.sparse,
            submodules: self.submodules,
            large_files: self.large_files,
            timeout: step.node.options.git_timeout,
            writing: Some(step.write_guard.clone()),
        }
    }
}

/// Says which commit of which mirror is checked out at a path, for `clean: false`.
pub(super) struct CheckoutRecord {
    file: PathBuf,
    /// What the file says after the planned checkout.
    entry: String,
}

impl CheckoutRecord {
    pub(super) fn new(directories: &AttemptDirectory, plan: &CheckoutPlan) -> Self {
        Self {
            file: directories.staging.join(format!("checkout-{}", hex::encode(Sha256::digest(&plan.path)))),
            entry: format!("{} {}", plan.commit, plan.mirror.to_string_lossy()),
        }
    }

    /// Returns the commit that is checked out at the plan's path, if the untracked files beside it are to stay. They are
    /// not if that is of another repository.
    pub(super) async fn commit_to_replace(
        &self,
        workspace: Folder,
        plan: &CheckoutPlan,
    ) -> Result<Option<String>, FilesError> {
        if plan.removes_untracked {
            return Ok(None);
        }
        let git = Path::new(&plan.path).join(".git");
        let holds_checkout = blocking(move || {
            let root = workspace.open()?;
            // An invalid path is refused later by the checkout itself.
            Ok(safe_fs::open_beneath(root.as_fd(), &git, OFlags::PATH).is_ok())
        });
        if !holds_checkout.await.map_err(|error| FilesError::file("open", "the workspace", error))? {
            return Ok(None);
        }
        let earlier = tokio::fs::read_to_string(&self.file).await.unwrap_or_default();
        Ok(match earlier.split_once(' ') {
            Some((commit, from)) if from == plan.mirror.to_string_lossy() => Some(commit.to_owned()),
            // Compare without the extension, because one repository can have a second mirror with its full history.
            Some((_, from)) if Path::new(from).with_extension("") != plan.mirror.with_extension("") => None,
            _ => Some(plan.commit.clone()),
        })
    }

    pub(super) async fn write(self) -> Result<(), FilesError> {
        let written = tokio::fs::write(&self.file, self.entry).await;
        written.map_err(|error| FilesError::file("write", self.file.display(), error))
    }
}
