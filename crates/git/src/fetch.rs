//! Fetches a repository's branches and tags into a mirror. The caller must hold the mirror's lock.

use std::path::Path;
use std::sync::PoisonError;
use std::time::Instant;

use egress::Trust;

use super::git::Git;
use super::remote::Remote;
use super::{CloneUrl, Error, Mirrors, check_ref, is_commit_id};

impl Mirrors {
    /// Fetches all branches and tags. Then fetches `git_ref` and `commit` separately if that did not cover
    /// them. Either may be empty.
    pub(super) async fn fetch(
        &self,
        dir: &Path,
        from: &CloneUrl,
        git_ref: &str,
        commit: &str,
        trust: Trust,
    ) -> Result<(), Error> {
        let begun = Instant::now();
        let remote = Remote::open(from, trust, &self.root, dir).await?;
        let url = remote.url.clone();
        let git = Git::new(dir, self.fetch_timeout).with_remote(&remote);
        let all = ["+refs/heads/*:refs/heads/*", "+refs/tags/*:refs/tags/*"];
        let args = [
            "fetch",
            "--quiet",
            "--prune",
            "--no-tags",
            "--no-recurse-submodules",
            "--end-of-options",
            &url,
            all[0],
            all[1],
        ];
        git.run(&args).await?;
        self.update_default_branch(dir, &git, &url).await?;
        self.fetched.lock().unwrap_or_else(PoisonError::into_inner).insert(dir.to_owned(), begun);
        // Refs outside `refs/heads/` and `refs/tags/`, such as a pull request's head, need their own fetch.
        let elsewhere = ["refs/heads/", "refs/tags/"].iter().all(|known| !git_ref.starts_with(known));
        if git_ref.starts_with("refs/") && elsewhere {
            self.fetch_refspec(dir, from, trust, &format!("+{git_ref}:{git_ref}")).await?;
        }
        // A forced push may have moved the branch since the event. Ask for the commit by its id.
        if is_commit_id(commit) && self.resolve(dir, commit).await.is_none() {
            self.fetch_refspec(dir, from, trust, &format!("{commit}:refs/troupe/{commit}")).await?;
        }
        Ok(())
    }

    /// Fetches a single refspec. A failed fetch is only logged, because the server may not have the ref or
    /// commit.
    pub(super) async fn fetch_refspec(
        &self,
        dir: &Path,
        url: &CloneUrl,
        trust: Trust,
        refspec: &str,
    ) -> Result<(), Error> {
        let remote = Remote::open(url, trust, &self.root, dir).await?;
        let args = [
            "fetch",
            "--quiet",
            "--no-tags",
            "--no-recurse-submodules",
            "--end-of-options",
            &remote.url,
            refspec,
        ];
        if let Err(error) = Git::new(dir, self.fetch_timeout).with_remote(&remote).run(&args).await {
            tracing::debug!(%error, "cannot fetch a commit or ref outside of branches and tags");
        }
        Ok(())
    }

    /// Points the mirror's `HEAD` to the server's default branch. Leaves `HEAD` unchanged if the server
    /// reports no default branch.
    async fn update_default_branch(&self, dir: &Path, git: &Git<'_>, url: &str) -> Result<(), Error> {
        let output = git.run(&["ls-remote", "--symref", "--end-of-options", url, "HEAD"]).await?;
        let output = String::from_utf8_lossy(&output);
        let head = output.lines().find_map(|line| line.strip_prefix("ref: ")?.strip_suffix("\tHEAD"));
        if let Some(head) = head.filter(|head| head.starts_with("refs/heads/") && check_ref(head).is_ok()) {
            Git::new(dir, self.fetch_timeout).run(&["symbolic-ref", "HEAD", head]).await?;
        }
        Ok(())
    }
}
