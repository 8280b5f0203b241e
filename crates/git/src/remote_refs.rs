//! Asks a server for all of a repository's branches and tags, without fetching.

use std::collections::BTreeMap;

use egress::Trust;

use super::{ActionRepository, CloneUrl, Error, Mirrors, check_ref, is_commit_id};

impl Mirrors {
    /// Returns the commit of each branch and tag, by its full name.
    ///
    /// # Errors
    /// Git's failure, for example because the server is down or refuses the credentials.
    pub async fn list_remote_refs(&self, url: CloneUrl) -> Result<BTreeMap<String, String>, Error> {
        let repository = ActionRepository { url, trust: Trust::Registered };
        // With a pattern for `HEAD`, the server would also send the refs of every pull request.
        Ok(parse(&self.ls_remote(&repository, &["--heads", "--tags"], &[]).await?))
    }

    /// Returns the full name of the server's default branch. None for an empty repository.
    ///
    /// # Errors
    /// Git's failure.
    pub async fn remote_default_ref(&self, url: CloneUrl) -> Result<Option<String>, Error> {
        let repository = ActionRepository { url, trust: Trust::Registered };
        let output = self.ls_remote(&repository, &["--symref"], &["HEAD".to_owned()]).await?;
        Ok(output
            .lines()
            .find_map(|line| line.strip_prefix("ref: ")?.strip_suffix("\tHEAD"))
            .map(str::to_owned))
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
