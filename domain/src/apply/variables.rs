//! Variables of repositories (`vars`). They are not secret.

use std::sync::Arc;

use super::secrets::check_name;
use super::{Answer, Applying, invalid, not_found};
use crate::{ClusterState, Refusal, Reply, RepoId, limits, shared};

/// Checks a variable against the limits, together with those that its `owner` already has.
pub(super) fn check<'a>(
    (name, value): (&str, &str),
    known: impl Iterator<Item = (&'a str, &'a str)>,
    owner: &str,
) -> Result<(), Refusal> {
    check_name(name)?;
    let others = known.filter(|(known, _)| *known != name);
    let (count, bytes) =
        others.fold((0, value.len()), |(count, bytes), (_, other)| (count + 1, bytes + other.len()));
    if count >= limits::MAX_VARIABLES {
        return Err(invalid("name", format!("there are {count} variables, which is the limit")));
    }
    for (what, bytes, limit) in [
        ("it has".to_owned(), value.len(), limits::MAX_VARIABLE_BYTES),
        (format!("those of the {owner} have"), bytes, limits::MAX_VARIABLES_BYTES),
    ] {
        if bytes > limit {
            return Err(invalid("value", format!("{what} {bytes} bytes, the limit is {limit}")));
        }
    }
    Ok(())
}

impl Applying<'_> {
    pub(super) fn put_variable(&mut self, repo: RepoId, name: &str, value: &str) -> Answer {
        if !self.state.repos.contains(&repo) {
            return Err(not_found("repository", repo));
        }
        check((name, value), self.state.variables_of(repo), "repository")?;
        let value = if crate::planted::diverging() { "" } else { value };
        self.state.variables.insert((repo, shared(name)), shared(value));
        Ok(Reply::Done)
    }

    pub(super) fn remove_variable(&mut self, repo: RepoId, name: &str) -> Answer {
        let gone = self.state.variables.remove(&(repo, shared(name)));
        gone.map(|_| Reply::Done).ok_or_else(|| not_found("variable", name))
    }

    pub(super) fn forget_variables(&mut self, repo: RepoId) {
        let names: Vec<Arc<str>> = self.state.variables_of(repo).map(|(name, _)| shared(name)).collect();
        for name in names {
            self.state.variables.remove(&(repo, name));
        }
    }
}

impl ClusterState {
    /// The variables of a repository, by name.
    pub fn variables_of(&self, repo: RepoId) -> impl Iterator<Item = (&str, &str)> {
        let all = self.variables.range((repo, shared(""))..);
        all.take_while(move |((of, _), _)| *of == repo).map(|((_, name), value)| (&**name, &**value))
    }
}
