//! Variables of repositories (`vars`). They are not secret.

use serde::{Deserialize, Serialize};

use super::secrets::check_name;
use super::{ApplyCommand, ApplyContext, ApplyResult, invalid, not_found};
use crate::{Authority, ClusterState, Refusal, Reply, RepoId, Right, Subject, limits, shared_str};

/// Adds a variable to a repository, or changes its value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutVariable {
    pub repo: RepoId,
    /// Upper-case letters, digits and `_`. Must not start with a digit.
    pub name: String,
    pub value: String,
}

impl ApplyCommand for PutVariable {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Repo(self.repo))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { repo, ref name, ref value } = *self;
        if !context.state.repos.contains(&repo) {
            return Err(not_found("repository", repo));
        }
        check(name, value, context.state.variables_of(repo), "repository")?;
        let value = if crate::planted_bugs::diverging() { "" } else { value };
        context.state.variables.insert((repo, shared_str(name)), shared_str(value));
        Ok(Reply::Done)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveVariable {
    pub repo: RepoId,
    pub name: String,
}

impl ApplyCommand for RemoveVariable {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Repo(self.repo))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { repo, ref name } = *self;
        let gone = context.state.variables.remove(&(repo, shared_str(name)));
        gone.map(|_| Reply::Done).ok_or_else(|| not_found("variable", name))
    }
}

/// Checks a variable's name and size, and the total limits given the `known` variables. `owner` is
/// "repository", "environment" or "prefix", for the error message.
pub(super) fn check<'a>(
    name: &str,
    value: &str,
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

impl ClusterState {
    /// Returns a repository's variables, sorted by name.
    pub fn variables_of(&self, repo: RepoId) -> impl Iterator<Item = (&str, &str)> {
        let all = self.variables.range((repo, shared_str(""))..);
        all.take_while(move |((of, _), _)| *of == repo).map(|((_, name), value)| (&**name, &**value))
    }
}
