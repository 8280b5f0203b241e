//! Lists what expressions may read from their contexts, without evaluating them.
//!
//! The list decides which secrets a job gets. The patterns here therefore name every field of a specification, so that a
//! new field does not compile until it is considered.

use std::collections::{BTreeMap, BTreeSet};

use domain::{
    Action, ActionHook, Container, DeferredAction, JobSpec, Program, Runtime, Service, StepSpec, Variables,
};

use crate::expression::{Token, TokenKind, fold_case, lex, property};
use crate::schema::find_closing_braces;

/// The properties that some expressions may read, by context. The case of names does not matter.
#[derive(Debug, Default)]
pub struct ContextReads(BTreeMap<String, Properties>);

#[derive(Debug, Default)]
struct Properties {
    /// The names that follow the context, such as `EVENT` and `AFTER` in `github.event.after`.
    paths: BTreeSet<Vec<String>>,
    /// Whether an expression takes the context as a whole or by a computed index, as `toJSON(secrets)` does.
    includes_all: bool,
    /// Whether the whole context is the argument of `toJSON`.
    is_serialized: bool,
}

impl ContextReads {
    /// Covers the job's actions too, except those that are read only when the job reaches them.
    #[must_use]
    pub fn from_job(spec: &JobSpec) -> Self {
        let JobSpec {
            container,
            services,
            env,
            steps,
            outputs,
            environment_url,
            artifacts,
            test_reports,
            computed_container,
            computed_services,
            expressions: _,
            id: _,
            timeout_seconds: _,
            setup_steps: _,
            reproduce: _,
            skips_deployment: _,
        } = spec;
        let mut reads = Self::from_text(environment_url);
        reads.add_container(container);
        for Service { name, container } in services {
            reads.add_text(name);
            reads.add_container(container);
        }
        for computed in computed_container.iter().chain(computed_services.iter()) {
            reads.add_texts(computed.texts());
        }
        reads.add_variables(env);
        reads.add_variables(outputs);
        reads.add_texts(artifacts.iter().chain(test_reports.iter().flatten()));
        steps.iter().for_each(|step| reads.add_step(step));
        reads
    }

    pub(crate) fn from_text(text: &str) -> Self {
        let mut reads = Self::default();
        reads.add_text(text);
        reads
    }

    /// Adds each `${{ }}` in a text.
    pub fn add_text(&mut self, mut text: &str) {
        while let Some((_, inside)) = text.split_once("${{")
            && let Some(end) = find_closing_braces(inside)
        {
            self.add_expression(&inside[..end]);
            text = &inside[end..];
        }
    }

    /// Returns whether an expression spells out this property.
    #[must_use]
    pub fn names(&self, context: &str, name: &str) -> bool {
        self.names_path(context, [name])
    }

    /// Returns whether an expression spells out this nested property, or one inside it.
    pub(crate) fn names_path<'a>(&self, context: &str, path: impl IntoIterator<Item = &'a str>) -> bool {
        let Some(read) = self.properties(context) else { return false };
        let wanted = Vec::from_iter(path.into_iter().map(fold_case));
        // The paths that begin with the wanted one are sorted right behind it.
        read.paths.range(wanted.clone()..).next().is_some_and(|path| path.starts_with(&wanted))
    }

    pub(crate) fn serializes(&self, context: &str) -> bool {
        self.properties(context).is_some_and(|read| read.is_serialized)
    }

    /// Like [`Self::names`], but also true if an expression may read any property of the context.
    #[must_use]
    pub fn may_read(&self, context: &str, name: &str) -> bool {
        self.names(context, name) || self.properties(context).is_some_and(|read| read.includes_all)
    }

    pub(crate) fn uses(&self, context: &str) -> bool {
        self.properties(context).is_some()
    }

    pub(crate) fn may_read_other_than(&self, context: &str, name: &str) -> bool {
        let name = fold_case(name);
        self.properties(context).is_some_and(|read| {
            read.includes_all || read.paths.iter().any(|path| path.first() != Some(&name))
        })
    }

    fn properties(&self, context: &str) -> Option<&Properties> {
        self.0.get(&fold_case(context))
    }

    /// Works on tokens, because parsing needs the scope of each field. A text that the lexer refuses is never evaluated.
    fn add_expression(&mut self, expression: &str) {
        let tokens = lex(expression.trim()).unwrap_or_default();
        for (index, token) in tokens.iter().enumerate() {
            let rest = &tokens[index + 1..];
            let is_property = index > 0 && tokens[index - 1].kind == TokenKind::Dot;
            let is_function = rest.first().is_some_and(|next| next.kind == TokenKind::LeftParen);
            if token.kind != TokenKind::Name || is_property || is_function {
                continue;
            }
            let read = self.0.entry(fold_case(token.text)).or_default();
            let path = property_path(rest);
            if path.is_empty() {
                read.includes_all = true;
                read.is_serialized |= is_argument_of_to_json(&tokens[..index], rest);
            } else {
                read.paths.insert(path);
            }
        }
    }

    fn add_texts(&mut self, texts: impl IntoIterator<Item = impl AsRef<str>>) {
        texts.into_iter().for_each(|text| self.add_text(text.as_ref()));
    }

    fn add_variables(&mut self, variables: &Variables) {
        self.add_texts(variables.iter().flat_map(|(name, value)| [name, value]));
    }

    fn add_container(&mut self, container: &Container) {
        let Container {
            image,
            env,
            ports,
            volumes,
            options,
            credentials: (user, password),
            entrypoint,
            command,
        } = container;
        self.add_texts([image, options, user, password, entrypoint, command]);
        self.add_texts(ports.iter().chain(volumes));
        self.add_variables(env);
    }

    fn add_step(&mut self, step: &StepSpec) {
        let StepSpec {
            name,
            action,
            env,
            condition,
            timeout_minutes,
            continue_on_error,
            late,
            id: _,
            at: _,
            background: _,
        } = step;
        self.add_texts([name, timeout_minutes, continue_on_error]);
        self.add_expression(condition);
        self.add_variables(env);
        self.add_action(action);
        match late.as_deref() {
            Some(DeferredAction::InWorkspace { with, path: _, digest: _, locked: _ }) => {
                self.add_variables(with)
            }
            Some(DeferredAction::Published { uses: _ }) | None => {}
        }
    }

    fn add_action(&mut self, action: &Action) {
        match action {
            Action::Run { script, shell, working_directory } => {
                self.add_texts([script, shell, working_directory])
            }
            Action::Native { with, what: _, version: _ } => self.add_variables(with),
            Action::Docker { image, with } => {
                self.add_text(image);
                self.add_variables(with);
            }
            Action::Composite { inputs, steps, outputs, path: _, source: _ } => {
                self.add_variables(inputs);
                self.add_variables(outputs);
                steps.iter().for_each(|step| self.add_step(step));
            }
            Action::Program(program) => self.add_program(program),
            Action::Wait { steps: _, cancel: _ } => {}
        }
    }

    fn add_program(&mut self, program: &Program) {
        let Program { inputs, runtime, pre, main, post, source: _, path: _ } = program;
        self.add_variables(inputs);
        self.add_text(main);
        for ActionHook { program, condition } in [pre, post] {
            self.add_text(program);
            self.add_expression(condition);
        }
        match runtime {
            Runtime::Container { image, args, env } => {
                self.add_texts(args.iter().flatten().chain([image]));
                self.add_variables(env);
            }
            Runtime::Node { version: _ } => {}
        }
    }
}

/// Returns the names in the leading `.NAME` and `['NAME']` parts.
fn property_path(mut tokens: &[Token<'_>]) -> Vec<String> {
    let mut path = Vec::new();
    while let Some((name, end)) = property(tokens) {
        path.push(fold_case(name));
        tokens = &tokens[tokens.partition_point(|token| token.at < end)..];
    }
    path
}

fn is_argument_of_to_json(before: &[Token<'_>], after: &[Token<'_>]) -> bool {
    let [.., function, open] = before else { return false };
    function.text.eq_ignore_ascii_case("toJSON")
        && open.kind == TokenKind::LeftParen
        && after.first().is_some_and(|close| close.kind == TokenKind::RightParen)
}

#[cfg(test)]
mod tests {
    use domain::ComputedValue;

    use super::*;

    #[test]
    fn secret_is_read_by_name_or_with_all_others() {
        for (text, is_read) in [
            ("${{ secrets.KEY }}", true),
            ("${{ Secrets . key}}", true),
            ("${{ secrets.KEY_2 }}", false),
            ("${{ toJSON(secrets) }}", true),
            ("${{ secrets[matrix.name] }}", true),
            ("${{ join(secrets.*) }}", true),
            ("${{ (secrets).KEY }}", true),
            ("cat secrets.key ${{ 'secrets.KEY' }}", false),
            ("kubectl get secrets | grep ${MY_SECRETS} ${{ inputs.secrets }}", false),
            ("it's ${{ '}}' }} ${{ secrets['key'] }}", true),
            ("${{ secrets['OTHER'] }}", false),
            ("${{ secrets['a' && 'KEY'] }}", true),
            ("${{ format('{{{0}}}', toJSON(secrets)) }}", true),
        ] {
            assert_eq!(ContextReads::from_text(text).may_read("secrets", "KEY"), is_read, "{text}");
        }
    }

    #[test]
    fn job_reads_in_conditions_nested_steps_and_containers() {
        let read = |name: &str| format!("${{{{ vars.{name} }}}}");
        let inner = StepSpec { condition: "vars.CONDITION == 'a'".to_owned(), ..StepSpec::default() };
        let action = Action::Composite {
            path: String::new(),
            inputs: vec![("a".to_owned(), read("INPUT"))],
            steps: vec![inner],
            outputs: Vec::new(),
            source: Default::default(),
        };
        let mut spec =
            JobSpec { steps: vec![StepSpec { action, ..StepSpec::default() }], ..JobSpec::default() };
        spec.container.credentials.1 = read("PASSWORD");
        *spec.computed_services = Some(ComputedValue::Text(read("SERVICES")));
        let reads = ContextReads::from_job(&spec);
        for name in ["CONDITION", "INPUT", "PASSWORD", "SERVICES"] {
            assert!(reads.names("vars", name), "{name}");
        }
        assert!(!reads.may_read("vars", "OTHER") && !reads.uses("secrets"));
    }
}
