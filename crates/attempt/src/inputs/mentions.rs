//! Finds out which secrets or variables a job's definition mentions, without evaluating it.

use domain::{ClusterState, JobId};

#[derive(Default)]
pub(super) struct Mentions {
    /// `SECRETS` or `VARS`.
    context: &'static str,
    /// The job's specification and contexts, in upper case. The contexts hold what callers pass to a workflow.
    text: String,
}

impl Mentions {
    pub(super) fn of_job(state: &ClusterState, job: JobId, context: &'static str) -> Self {
        let spec = state.specs.get(&job).map(|spec| String::from_utf8_lossy(&spec.0)).unwrap_or_default();
        let contexts = state.contexts.get(&job).map_or("", |own| own);
        Self { context, text: format!("{spec} {contexts}").to_ascii_uppercase() }
    }

    pub(super) fn names(&self, name: &str) -> bool {
        self.after_each_mention().any(|rest| {
            let after = after_dot(rest).and_then(|rest| rest.strip_prefix(name));
            after.is_some_and(|after| !after.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_'))
        })
    }

    /// Also true if an expression takes the context as a whole or by index, as `toJSON(secrets)` does.
    pub(super) fn may_read(&self, name: &str) -> bool {
        let takes_any = |rest: &str| {
            after_dot(rest).is_some_and(|rest| rest.starts_with('*'))
                || rest.trim_start().starts_with(['[', ')', '}', ',', '|', '&'])
        };
        self.names(name) || self.after_each_mention().any(takes_any)
    }

    fn after_each_mention(&self) -> impl Iterator<Item = &str> {
        self.text.match_indices(self.context).map(|(at, word)| &self.text[at + word.len()..])
    }
}

/// Expressions may have spaces around a dot.
fn after_dot(text: &str) -> Option<&str> {
    text.trim_start().strip_prefix('.').map(str::trim_start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_is_read_by_name_or_with_all_others() {
        for (text, is_read) in [
            ("${{ secrets.KEY }}", true),
            ("${{ secrets . key}}", true),
            ("${{ secrets.KEY_2 }}", false),
            ("${{ toJSON(secrets) }}", true),
            ("${{ secrets[matrix.name] }}", true),
            ("${{ join(secrets.*) }}", true),
            ("echo no secrets here", false),
        ] {
            assert_eq!(
                Mentions { context: "SECRETS", text: text.to_ascii_uppercase() }.may_read("KEY"),
                is_read,
                "{text}"
            );
        }
    }
}
