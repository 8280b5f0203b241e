//! Fetches a repository's branches and tags into a mirror. The caller must hold the mirror's lock.

use std::path::Path;
use std::time::Instant;

use egress::Trust;

use super::git::Git;
use super::upkeep::remove_stale_locks;
use super::{CloneUrl, Error, Mirrors, Source, check_ref, is_commit_id};

/// What a fetch must bring. The ref and the commit may be empty.
pub(super) struct Wanted<'a> {
    pub(super) url: &'a CloneUrl,
    pub(super) trust: Trust,
    pub(super) git_ref: &'a str,
    pub(super) commit: &'a str,
}

impl Source {
    pub(super) fn wanted(&self, trust: Trust) -> Wanted<'_> {
        Wanted { url: &self.url, trust, git_ref: &self.git_ref, commit: &self.commit }
    }
}

impl Mirrors {
    /// Fetches all branches and tags. Then fetches the wanted ref and commit separately if that did not cover them.
    /// Does not repeat a fetch that began after `since`, so a burst of events needs few.
    /// Returns the full id of the commit, if it was found.
    pub(super) async fn fetch(
        &self,
        dir: &Path,
        wanted: Wanted<'_>,
        since: Instant,
    ) -> Result<Option<String>, Error> {
        let Wanted { url, trust, git_ref, commit } = wanted;
        self.fetch_branches_and_tags(dir, url, trust, since).await?;
        let elsewhere = ["refs/heads/", "refs/tags/"].iter().all(|known| !git_ref.starts_with(known));
        if git_ref.starts_with("refs/") && elsewhere {
            self.fetch_other_ref(dir, url, trust, git_ref, since).await?;
        }
        let found = if commit.is_empty() { None } else { self.resolve(dir, commit).await };
        if found.is_some() || !is_commit_id(commit) {
            return Ok(found);
        }
        // A forced push may have moved the branch since the event. Ask for the commit by its id.
        self.fetch_refspec(dir, url, trust, &format!("{commit}:refs/troupe/{commit}")).await?;
        if let Some(found) = self.resolve(dir, commit).await {
            return Ok(Some(found));
        }
        Box::pin(self.restore_orphans(dir)).await?;
        Ok(self.resolve(dir, commit).await)
    }

    pub(super) async fn fetch_branches_and_tags(
        &self,
        dir: &Path,
        from: &CloneUrl,
        trust: Trust,
        since: Instant,
    ) -> Result<(), Error> {
        if self.has_fetched(dir, since) {
            return Ok(());
        }
        let begun = Instant::now();
        remove_stale_locks(dir).await?;
        let remote = self.open_remote(from, trust, dir).await?;
        let git = Git::new(dir, self.fetch_timeout).with_remote(&remote);
        let fetch = [
            "fetch",
            "--quiet",
            "--prune",
            "--no-tags",
            "--no-recurse-submodules",
            "--end-of-options",
            &remote.url,
            "+refs/heads/*:refs/heads/*",
            "+refs/tags/*:refs/tags/*",
        ];
        let ask_for_head = ["ls-remote", "--symref", "--end-of-options", &remote.url, "HEAD"];
        let fetch =
            Box::pin(self.fetch_in_format_of_server(dir, || async { git.run(&fetch).await.map(drop) }));
        let (fetched, head) = tokio::join!(fetch, git.run(&ask_for_head));
        fetched?;
        // Only one of the two sees a relay's error and tries again. A server may also allow just one connection.
        let head = if let Ok(head) = head { head } else { git.run(&ask_for_head).await? };
        self.update_default_branch(dir, &String::from_utf8_lossy(&head)).await?;
        Box::pin(self.restore_salvaged(dir)).await?;
        self.note_fetch(dir, begun);
        Ok(())
    }

    /// Fetches a ref that is no branch or tag. The refs of a pull request, such as its head and its merge, come
    /// together.
    pub(super) async fn fetch_other_ref(
        &self,
        dir: &Path,
        url: &CloneUrl,
        trust: Trust,
        git_ref: &str,
        since: Instant,
    ) -> Result<(), Error> {
        let refs = match git_ref.split('/').collect::<Vec<_>>()[..] {
            ["refs", kind, number, _] if number.parse::<u64>().is_ok() => format!("refs/{kind}/{number}/*"),
            _ => git_ref.to_owned(),
        };
        let begun = Instant::now();
        let key = dir.join(&refs);
        if !self.has_fetched(&key, since)
            && self.fetch_refspec(dir, url, trust, &format!("+{refs}:{refs}")).await?
        {
            self.note_fetch(&key, begun);
        }
        Ok(())
    }

    /// Fetches a single refspec, and returns whether that worked. A failure is only logged, because the server may not
    /// have the ref or commit.
    async fn fetch_refspec(
        &self,
        dir: &Path,
        url: &CloneUrl,
        trust: Trust,
        refspec: &str,
    ) -> Result<bool, Error> {
        remove_stale_locks(dir).await?;
        let remote = self.open_remote(url, trust, dir).await?;
        let args = [
            "fetch",
            "--quiet",
            "--no-tags",
            "--no-recurse-submodules",
            "--end-of-options",
            &remote.url,
            refspec,
        ];
        let fetched = Git::new(dir, self.fetch_timeout).with_remote(&remote).run(&args).await;
        let log = |error: &Error| tracing::debug!(%error, "cannot fetch a commit or ref outside of branches and tags");
        Ok(fetched.inspect_err(log).is_ok())
    }

    /// Points the mirror's `HEAD` to the default branch in the server's `listing`, if it has one.
    async fn update_default_branch(&self, dir: &Path, listing: &str) -> Result<(), Error> {
        let head = listing.lines().find_map(|line| line.strip_prefix("ref: ")?.strip_suffix("\tHEAD"));
        if let Some(head) = head.filter(|head| head.starts_with("refs/heads/") && check_ref(head).is_ok())
            && self.head(dir).await? != head
        {
            Git::new(dir, self.fetch_timeout).run(&["symbolic-ref", "HEAD", head]).await?;
        }
        Ok(())
    }
}
