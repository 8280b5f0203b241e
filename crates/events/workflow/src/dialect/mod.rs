//! Translates what Gitea and Forgejo add to GitHub's language, before the schema sees a file. Rules: Gitea, "Compared to
//! GitHub Actions"; Forgejo, "Actions reference".

mod expressions;
mod keys;
mod schedules;

use domain::Variables;

pub(crate) use self::schedules::split_zone;
pub use self::schedules::standard_cron;
use crate::diagnostic_list::Diagnostics;
use crate::yaml::Node;

/// The forge that a workflow file is written for. Forgejo also reads Gitea's folder, so the two have one syntax here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    GitHub,
    Gitea,
    Forgejo,
}

impl Dialect {
    /// Decides by the file's folder. `path` may be of this machine, of a repository, or the value of `uses`.
    #[must_use]
    pub fn from_path(path: &str) -> Self {
        let parts = Vec::from_iter(path.split(['/', '\\']));
        let found = parts.windows(2).rev().find_map(|pair| match pair {
            [".gitea", "workflows"] => Some(Self::Gitea),
            [".forgejo", "workflows"] => Some(Self::Forgejo),
            [".github" | ".troupe", "workflows"] => Some(Self::GitHub),
            _ => None,
        });
        found.unwrap_or(Self::GitHub)
    }

    pub(crate) fn translate(self, workflow: &mut Node, diags: &mut Diagnostics) {
        if self != Self::GitHub {
            keys::translate(workflow, diags);
            expressions::translate(workflow, self);
        }
    }

    /// Returns the other names of the secret `GITHUB_TOKEN`.
    pub(crate) fn token_secrets(self) -> &'static [&'static str] {
        if self == Self::GitHub { &[] } else { &["GITEA_TOKEN", "FORGEJO_TOKEN"] }
    }

    /// Returns the variables that the forge's runner sets besides those of GitHub's runner.
    pub(crate) fn default_variables(self, of_runner: &[(String, String)]) -> Variables {
        let alias = |(name, value): &(String, String)| {
            Some((format!("FORGEJO_{}", name.strip_prefix("GITHUB_")?), value.clone()))
        };
        match self {
            Self::GitHub => Vec::new(),
            Self::Gitea => vec![("GITEA_ACTIONS".to_owned(), "true".to_owned())],
            Self::Forgejo => of_runner.iter().filter_map(alias).collect(),
        }
    }
}

/// No folder tells which forge an action is written for, so each may use the other names of the `github` context.
pub(crate) fn translate_action(action: &mut Node) {
    expressions::translate(action, Dialect::GitHub);
}
