//! Lists what expressions may read from their contexts, without evaluating them.

use std::collections::{BTreeMap, BTreeSet};

use domain::{JobSpec, SpecText};

use crate::expression::{Token, TokenKind, fold_case, lex, property};
use crate::schema::find_closing_braces;

/// The properties that some expressions may read, by context. The case of names does not matter.
#[derive(Debug, Default)]
pub struct ContextReads(BTreeMap<String, Properties>);

#[derive(Debug, Default)]
struct Properties {
    /// The names that follow the context, such as `EVENT` and `AFTER` in `github.event.after`.
    paths: BTreeSet<Vec<String>>,
    /// The first names of those paths whose values are not only tested, as in `secrets.KEY != ''`.
    passed_on: BTreeSet<String>,
    /// Whether an expression takes the context as a whole or by a computed index, as `toJSON(secrets)` does.
    includes_all: bool,
    /// Whether the whole context is the argument of `toJSON`.
    is_serialized: bool,
}

impl ContextReads {
    /// Covers the job's actions too, except those that are read only when the job reaches them.
    #[must_use]
    pub fn from_job(spec: &JobSpec) -> Self {
        Self::from_texts(spec.texts())
    }

    #[must_use]
    pub fn from_texts<'a>(texts: impl IntoIterator<Item = SpecText<'a>>) -> Self {
        let mut reads = Self::default();
        for text in texts {
            match text {
                SpecText::Template(text) => reads.add_text(text),
                SpecText::Condition(expression) => reads.add_expression(expression),
                SpecText::Literal(_) => {}
            }
        }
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

    /// Returns the properties of a context that expressions spell out, in upper case. One may come several times.
    pub fn names_in(&self, context: &str) -> impl Iterator<Item = String> {
        let paths = self.properties(context).into_iter().flat_map(|read| &read.paths);
        paths.filter_map(|path| Some(path.first()?.to_ascii_uppercase()))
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

    /// Like [`Self::may_read`], but false if expressions only test the value, so that no result can hold a part of it.
    #[must_use]
    pub fn may_pass_on(&self, context: &str, name: &str) -> bool {
        self.properties(context)
            .is_some_and(|read| read.includes_all || read.passed_on.contains(&fold_case(name)))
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
            let (path, after) = property_path(rest);
            if path.is_empty() {
                read.includes_all = true;
                read.is_serialized |= is_argument_of_to_json(&tokens[..index], rest);
            } else {
                if !is_only_tested(&tokens[..index], after) {
                    read.passed_on.insert(path[0].clone());
                }
                read.paths.insert(path);
            }
        }
    }
}

/// Returns the names in the leading `.NAME` and `['NAME']` parts, and the tokens after them.
fn property_path<'a, 't>(mut tokens: &'a [Token<'t>]) -> (Vec<String>, &'a [Token<'t>]) {
    let mut path = Vec::new();
    while let Some((name, end)) = property(tokens) {
        path.push(fold_case(name));
        tokens = &tokens[tokens.partition_point(|token| token.at < end)..];
    }
    (path, tokens)
}

/// `&&` yields its left operand only if that is empty or false.
fn is_only_tested(before: &[Token<'_>], after: &[Token<'_>]) -> bool {
    use TokenKind::{And, Equal, Not, NotEqual};
    matches!(before.last().map(|token| &token.kind), Some(Not | Equal | NotEqual))
        || matches!(after.first().map(|token| &token.kind), Some(And | Equal | NotEqual))
}

fn is_argument_of_to_json(before: &[Token<'_>], after: &[Token<'_>]) -> bool {
    let [.., function, open] = before else { return false };
    function.text.eq_ignore_ascii_case("toJSON")
        && open.kind == TokenKind::LeftParen
        && after.first().is_some_and(|close| close.kind == TokenKind::RightParen)
}

#[cfg(test)]
mod tests {
    use domain::{Action, ComputedValue, StepSpec};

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
