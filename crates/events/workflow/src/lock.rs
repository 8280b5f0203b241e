//! Reads GitHub's `actions.lock`, which names the commit of each action that a workflow may use. Rules:
//! github/actions-lockfile, `schema/`.

use std::collections::BTreeMap;

use common::text::is_commit_id;
use domain::LockedActions;

use crate::diagnostic::{Diagnostic, excerpt};
use crate::remote::Remote;
use crate::yaml::{self, Node, Value};

pub const PATH: &str = ".github/workflows/actions.lock";
const VERSIONS: [&str; 3] = ["v0.0.1", "v0.0.2", "v0.0.3"];

/// The lock covers a workflow, but not an action that the workflow uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{PATH} does not list it for this workflow; run `gh actions-lock`")]
pub(crate) struct NotListed;

struct Dependency {
    commit: String,
    uses: Vec<String>,
}

/// Actions are named `owner/name@REF`.
pub(crate) struct Lock {
    workflows: BTreeMap<String, Vec<String>>,
    dependencies: BTreeMap<String, Dependency>,
}

impl Lock {
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, Diagnostic> {
        let root = yaml::parse(bytes)?;
        let version = field(&root, "version")?.ok_or_else(|| root.at.invalid("expected a version"))?;
        if !VERSIONS.contains(&text(version)?) {
            return Err(version.at.unsupported(format!("unknown version; expected {}", VERSIONS.join(", "))));
        }
        let mut lock = Self { workflows: BTreeMap::new(), dependencies: BTreeMap::new() };
        for (path, uses) in entries(field(&root, "workflows")?)? {
            lock.workflows.insert(path.text.clone(), names(Some(uses))?);
        }
        for (name, about) in entries(field(&root, "dependencies")?)? {
            let commit = field(about, "commit")?.ok_or_else(|| about.at.invalid("expected a commit"))?;
            let dependency = Dependency { commit: commit_id(commit)?, uses: names(field(about, "uses")?)? };
            if lock.dependencies.insert(canonical(&name.text), dependency).is_some() {
                return Err(name.at.invalid(format!("{:?} is listed twice", excerpt(&name.text))));
            }
        }
        Ok(lock)
    }

    /// Returns what a workflow may use, directly or through other actions. None if the lock does not cover it.
    pub(crate) fn actions_of(&self, workflow: &str) -> Option<LockedActions> {
        let mut open = Vec::from_iter(self.workflows.get(workflow)?);
        let mut found = LockedActions::new();
        while let Some(name) = open.pop() {
            if let Some(dependency) = self.dependencies.get(name)
                && found.insert(name.clone(), dependency.commit.clone()).is_none()
            {
                open.extend(&dependency.uses);
            }
        }
        Some(found)
    }
}

/// Replaces the ref by its locked commit.
pub(crate) fn apply(locked: &LockedActions, remote: Remote) -> Result<Remote, NotListed> {
    // The lock cannot override a commit id. It also has no form for an action with a server's URL.
    if is_commit_id(&remote.git_ref.to_ascii_lowercase()) {
        return Ok(remote);
    }
    let commit = locked.get(&canonical(&remote.repository_at_ref()));
    let commit = commit.ok_or(NotListed)?;
    Ok(Remote { git_ref: commit.clone(), ..remote })
}

/// Only the ref is case-sensitive. Version 0.0.1 appends the commit after a colon.
fn canonical(name: &str) -> String {
    let (repository, git_ref) = name.split_once('@').unwrap_or((name, ""));
    format!("{}@{}", repository.to_ascii_lowercase(), git_ref.split(':').next().unwrap_or_default())
}

fn commit_id(node: &Node) -> Result<String, Diagnostic> {
    let written = text(node)?;
    let id = written.strip_prefix("sha1-").or_else(|| written.strip_prefix("sha256-"));
    id.map(str::to_ascii_lowercase)
        .filter(|id| is_commit_id(id))
        .ok_or_else(|| node.at.invalid("expected sha1- and a full commit id"))
}

fn unexpected(node: &Node, wanted: &str) -> Diagnostic {
    node.at.invalid(format!("expected {wanted}, but this is {}", node.kind()))
}

fn text(node: &Node) -> Result<&str, Diagnostic> {
    match &node.value {
        Value::Scalar(scalar) => Ok(&scalar.text),
        _ => Err(unexpected(node, "a single value")),
    }
}

fn entries(node: Option<&Node>) -> Result<&[(yaml::Key, Node)], Diagnostic> {
    match node.filter(|node| !node.is_null()) {
        None => Ok(&[]),
        Some(Node { value: Value::Map(entries), .. }) => Ok(entries),
        Some(other) => Err(unexpected(other, "a map")),
    }
}

fn field<'a>(node: &'a Node, name: &str) -> Result<Option<&'a Node>, Diagnostic> {
    Ok(entries(Some(node))?.iter().find(|(key, _)| key.text == name).map(|(_, value)| value))
}

fn names(node: Option<&Node>) -> Result<Vec<String>, Diagnostic> {
    match node.filter(|node| !node.is_null()) {
        None => Ok(Vec::new()),
        Some(Node { value: Value::List(items), .. }) => {
            items.iter().map(|item| text(item).map(canonical)).collect()
        }
        Some(other) => Err(unexpected(other, "a list")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workflow_gets_its_own_actions_and_theirs() {
        let [a, b] = ["a", "B"].map(|digit| digit.repeat(40));
        let text = format!(
            "\u{feff}version: 'v0.0.1'\r\nworkflows: {{ ci.yml: ['Pay/Tools@V1:sha1-{a}'], empty.yml: }}\r\ndependencies:
  'pay/tools@V1:sha1-{a}': {{ commit: sha1-{a}, uses: [x/inner@v2, pay/tools@V1], repo_id: 2 }}
  x/inner@v2: {{ commit: sha1-{b} }}
  x/other@v3: {{ commit: sha1-{b} }}"
        );
        let lock = Lock::parse(text.as_bytes()).unwrap();
        assert_eq!(
            (lock.actions_of("empty.yml"), lock.actions_of("new.yml")),
            (Some(LockedActions::new()), None)
        );
        let locked = lock.actions_of("ci.yml").unwrap();
        let commit =
            |uses: &str| apply(&locked, Remote::parse(uses).unwrap()).ok().map(|found| found.git_ref);
        assert_eq!(
            ["PAY/tools/hello@V1", "x/inner@v2", &format!("y/z@{a}"), "pay/tools@v1", "x/other@v3"]
                .map(commit),
            [Some(a.clone()), Some(b.to_lowercase()), Some(a), None, None]
        );
    }

    #[test]
    fn errors_have_their_place() {
        for (text, expected) in [
            ("", "1:1: "),
            ("version: v2", "1:10: unknown version"),
            ("version: v0.0.2\nworkflows: [a]", "2:12: expected a map"),
            ("version: v0.0.2\ndependencies:\n  a/b@v1: { commit: sha1-abc }", "3:21: expected sha1-"),
        ] {
            let error = Lock::parse(text.as_bytes()).err().unwrap().to_string();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
