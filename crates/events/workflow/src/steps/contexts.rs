//! The contexts and environment variables for the expressions of the current step.

use std::collections::HashSet;
use std::sync::Arc;

use common::system::System;
use domain::{ActionSource, Variables};

use super::StepSequencer;
use super::evaluate::{Evaluator, to_object};
use super::frame::{self, CompositeAction, StepFrame};
use crate::dialect::Dialect;
use crate::expression::{Environment, Object, Value};

impl StepSequencer {
    /// Returns the environment variables that the current step inherits, without its own `env`.
    pub(super) fn inherited_env(&self) -> Variables {
        [self.env.clone(), self.enclosing_actions_env()].concat()
    }

    /// Returns the `env` that the current step inherits from the composite actions that enclose it.
    pub(super) fn enclosing_actions_env(&self) -> Variables {
        self.levels.last().and_then(|level| level.action.as_ref()).map(|a| a.env.clone()).unwrap_or_default()
    }

    /// Adds Troupe's own variables to `env`. Later entries win, so defaults such as `CI` go before `env` and
    /// fixed variables go after it. `called` is the step's name for `GITHUB_ACTION`.
    pub(super) fn with_runner_env(&self, env: Variables, called: &str) -> Variables {
        let of_workflow = env.len();
        let mut env = [env, self.input.fixed_env.clone()].concat();
        if self.input.spec.expressions {
            env.push(("GITHUB_ACTION".to_owned(), called.to_owned()));
            env.extend(
                ["GITHUB_ACTION_REPOSITORY", "GITHUB_ACTION_REF"]
                    .map(|name| (name.to_owned(), String::new())),
            );
            if let Some(action) = self.levels.last().and_then(|level| level.action.as_ref()) {
                env.push(("GITHUB_ACTION_PATH".to_owned(), action.path.clone()));
            }
            env.splice(..0, Dialect::from_path(&self.input.path).default_variables(&env[of_workflow..]));
            env.insert(0, ("CI".to_owned(), "true".to_owned()));
        }
        env
    }

    /// On Windows, a later variable also replaces one whose name differs only in case.
    pub(super) fn env_context(&self, env: &[(String, String)]) -> Value {
        if self.input.system != System::Windows {
            return to_object(env);
        }
        let mut seen = HashSet::new();
        let latest = env.iter().rev().filter(|(name, _)| seen.insert(name.to_uppercase()));
        let mut latest = Vec::from_iter(latest.cloned());
        latest.reverse();
        to_object(&latest)
    }

    pub(super) fn pre_job_evaluator(&self) -> Evaluator<'static> {
        Evaluator::without_workspace(self.contexts(&[]), self.input.spec.expressions, &self.input.path)
    }

    pub(super) fn evaluator<'a>(
        &self,
        env: &[(String, String)],
        files: &'a dyn Environment,
        place: String,
    ) -> Evaluator<'a> {
        Evaluator { contexts: self.contexts(env), files, expressions: self.input.spec.expressions, place }
    }

    /// Returns the id or generated name of the current step, as used in `github.action`.
    pub(super) fn current_step_name(&self) -> String {
        self.levels.last().map(|level| frame::step_name(&level.steps, level.at)).unwrap_or_default()
    }

    /// Builds the `github` context for the current step.
    fn github_context(&self, github: &Value, action: Option<&CompositeAction>) -> Value {
        let own = with_entries(github, [("action", Value::text(self.current_step_name()))]);
        let Some(action) = action else { return own };
        let failed = self.levels.last().is_some_and(StepFrame::failed);
        let status = if failed { "failure" } else { "success" };
        let source = |part: fn(&ActionSource) -> &str| Value::text(action.source.as_ref().map_or("", part));
        let facts = [
            ("action_path", Value::text(&action.path)),
            ("action_status", Value::text(status)),
            ("action_repository", source(|source| &source.repository)),
            ("action_ref", source(|source| &source.git_ref)),
        ];
        with_entries(&own, facts)
    }

    pub(super) fn contexts(&self, env: &[(String, String)]) -> Object {
        let mut all = Object::default();
        let action = self.levels.last().and_then(|level| level.action.as_ref());
        if let Some(action) = action {
            all.insert("inputs", action.inputs.clone());
        }
        let status = match (self.stopped, self.levels[0].failed()) {
            (Some(_), _) => "cancelled",
            (None, true) => "failure",
            (None, false) => "success",
        };
        // Hide `secrets`, `vars` and `needs` from actions, so that an action behaves the same wherever it is
        // used.
        let kept = |name: &str| action.is_none() || !matches!(name, "secrets" | "vars" | "needs");
        for (name, value) in self.input.contexts.iter().filter(|(name, _)| kept(name)) {
            let value = match (name.as_str(), action) {
                ("github", _) => self.github_context(value, action),
                ("job", _) => with_entries(value, [("status", Value::text(status))]),
                _ => value.clone(),
            };
            all.insert(name, value);
        }
        all.insert("job", Value::object([("status", Value::text(status))]));
        all.insert("env", self.env_context(env));
        if let Some(level) = self.levels.last() {
            all.insert("steps", level.context());
        }
        all
    }
}

/// Returns the contexts for evaluating an action's inputs. They have the action's own repository and ref in
/// `github.action_repository` and `github.action_ref`.
pub(super) fn action_contexts(contexts: &Object, source: Option<&ActionSource>) -> Object {
    let Some(source) = source else { return contexts.clone() };
    let own = [
        ("action_repository", Value::text(&source.repository)),
        ("action_ref", Value::text(&source.git_ref)),
    ];
    contexts.with([("github", with_entries(contexts.get("github").unwrap_or(&Value::Null), own))])
}

/// Returns a copy of an object with these entries added or replaced.
fn with_entries(value: &Value, added: impl IntoIterator<Item = (&'static str, Value)>) -> Value {
    let none = Object::default();
    let map = if let Value::Object(map) = value { map } else { &none };
    Value::Object(Arc::new(map.with(added)))
}
