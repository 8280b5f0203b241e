//! Asks a server about a repository's refs, without fetching.

use std::collections::BTreeMap;

use egress::Trust;

use super::action_repository::{add_context, missing};
use super::clone_url::Credentials;
use super::git::Git;
use super::{
    ActionRepository, CloneUrl, CredentialCheckError, Error, Mirrors, ResolvedRef, check_ref, is_commit_id,
};

/// The ref that points to a server's default branch.
pub(super) const HEAD: &str = "HEAD";

impl Mirrors {
    /// Returns the commit of each branch and tag, by its full name.
    ///
    /// # Errors
    /// Git's failure, for example because the server is down or refuses the credentials.
    pub async fn list_remote_refs(&self, url: CloneUrl) -> Result<BTreeMap<String, String>, Error> {
        let repository = ActionRepository::new(url, Trust::Registered);
        // With a pattern for `HEAD`, the server would also send the refs of every pull request.
        Ok(parse(&self.ls_remote(&repository, &["--heads", "--tags"], &[]).await?))
    }

    /// Returns the full name of the server's default branch. None for an empty repository.
    ///
    /// # Errors
    /// Git's failure.
    pub async fn remote_default_ref(&self, url: CloneUrl) -> Result<Option<String>, Error> {
        let repository = ActionRepository::new(url, Trust::Registered);
        let output = self.ls_remote(&repository, &["--symref"], &[HEAD.to_owned()]).await?;
        Ok(output
            .lines()
            .find_map(|line| line.strip_prefix("ref: ")?.strip_suffix("\tHEAD"))
            .map(str::to_owned))
    }

    /// Asks the server whether the URL's credentials may read the repository. The mirror's contents prove
    /// nothing, because they may have been fetched with other credentials. Does nothing for a URL without
    /// credentials.
    pub(super) async fn check_access(
        &self,
        repository: &ActionRepository,
        wanted: &str,
    ) -> Result<(), Error> {
        if *repository.url.credentials() == Credentials::Nobody {
            return Ok(());
        }
        self.query_ref(repository, HEAD, &[])
            .await
            .map(drop)
            .map_err(|error| add_context(error, repository, wanted))
    }

    /// Asks a repository's server whether the stored credentials may fetch it. Fetches nothing.
    ///
    /// # Errors
    /// Says what went wrong, without the credentials.
    pub async fn try_credentials(&self, repo: &domain::Repo) -> Result<(), CredentialCheckError> {
        let repository = ActionRepository::new(self.clone_url(repo)?, Trust::Registered);
        match self.query_ref(&repository, HEAD, &[]).await {
            // An empty repository has no `HEAD`.
            Ok(_) | Err(Error::NoSuchCommit { .. }) => Ok(()),
            Err(error) => Err(CredentialCheckError::Git(error)),
        }
    }

    pub(super) async fn ls_remote(
        &self,
        repository: &ActionRepository,
        options: &[&str],
        names: &[String],
    ) -> Result<String, Error> {
        let mirror = self.action_mirror(repository);
        self.run_operation(|| async {
            drop(self.open_action_mirror(&mirror).await?);
            let remote = self.open_remote(&repository.url, repository.trust, &mirror).await?;
            let mut args = vec!["ls-remote"];
            args.extend(options);
            args.extend(["--end-of-options", &remote.url]);
            args.extend(names.iter().map(String::as_str));
            let output = Git::new(&mirror, self.fetch_timeout).with_remote(&remote).run(&args).await?;
            Ok(String::from_utf8_lossy(&output).into_owned())
        })
        .await
    }

    /// Asks the server for a ref's full name and commit. A short name is looked up under each of `kinds`
    /// (`heads`, `tags`) in order.
    pub(super) async fn query_ref(
        &self,
        repository: &ActionRepository,
        git_ref: &str,
        kinds: &[&str],
    ) -> Result<ResolvedRef, Error> {
        // Without `--tags --heads`, the server lists all refs, including those of every pull request.
        let (options, names): (&[&str], _) = match git_ref.starts_with("refs/") || git_ref == HEAD {
            true => (&["--symref"], vec![git_ref.to_owned()]),
            false => {
                (&["--tags", "--heads"], kinds.iter().map(|kind| format!("refs/{kind}/{git_ref}")).collect())
            }
        };
        // The server lists an annotated tag's commit as `NAME^{}`, so look for that name first.
        let names: Vec<_> = names.into_iter().flat_map(|name| [format!("{name}^{{}}"), name]).collect();
        let output = self.ls_remote(repository, options, &names).await?;
        // `ls-remote` matches patterns by suffix, so the output may include other refs.
        let refs: Vec<_> = output.lines().filter_map(|line| line.split_once('\t')).collect();
        // `HEAD` is listed twice: once with the branch that it points to, and once with its commit.
        let branch = refs.iter().find_map(|(id, _)| id.strip_prefix("ref: "));
        let is_of = |name: &String, (id, found): &(&str, &str)| found == name && is_commit_id(id);
        let found = names.iter().find_map(|name| refs.iter().find(|one| is_of(name, one)));
        let (id, name) = found.ok_or_else(|| missing(repository, git_ref))?;
        let name = branch.unwrap_or(name);
        let git_ref = name.strip_suffix("^{}").unwrap_or(name).to_owned();
        Ok(ResolvedRef { git_ref, commit: (*id).to_owned() })
    }
}

/// An annotated tag is listed twice. The second line has its commit, and replaces the first.
fn parse(output: &str) -> BTreeMap<String, String> {
    let all = output.lines().filter_map(|line| line.split_once('\t'));
    let all = all.map(|(id, name)| (name.strip_suffix("^{}").unwrap_or(name), id));
    let valid =
        all.filter(|(name, id)| is_commit_id(id) && name.starts_with("refs/") && check_ref(name).is_ok());
    valid.map(|(name, id)| (name.to_owned(), id.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn annotated_tag_stands_for_its_commit() {
        let [a, b] = ["a", "b"].map(|digit| digit.repeat(40));
        let refs = parse(&format!(
            "{a}\trefs/heads/main\n{b}\trefs/tags/v1\n{a}\trefs/tags/v1^{{}}\n{a}\trefs/heads/-x\n"
        ));
        assert_eq!(
            Vec::from_iter(refs),
            [("refs/heads/main".to_owned(), a.clone()), ("refs/tags/v1".to_owned(), a)]
        );
    }
}
