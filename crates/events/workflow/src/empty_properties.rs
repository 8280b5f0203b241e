//! Finds the properties of `github` that a file reads, and that have a value on GitHub but none here.

use std::collections::BTreeMap;

use crate::diagnostic::{Diagnostic, Kind, Position};
use crate::diagnostic_list::Diagnostics;
use crate::expression::{Expression, Object, Visit};
use crate::schema::STEP_CONDITION;
use crate::template::{Content, Template};

/// Each property with what to do instead.
const NEVER_SET: [(&str, &str); 8] = [
    ("artifacts", "use $GITHUB_ARTIFACTS"),
    ("artifacts_list", "use $GITHUB_ARTIFACTS_LIST"),
    ("env", "use $GITHUB_ENV"),
    ("output", "use $GITHUB_OUTPUT"),
    ("path", "use $GITHUB_PATH"),
    ("retention_days", "write the number of days"),
    ("state", "use $GITHUB_STATE"),
    ("step_summary", "use $GITHUB_STEP_SUMMARY"),
];

/// Each property with the reason why a run may lack it.
const SOMETIMES_UNKNOWN: [(&str, &str); 5] = [
    ("actor_id", "the event has no id of its sender"),
    ("api_url", "the repository is registered without its forge's API"),
    ("graphql_url", "no GraphQL API is known for the repository's forge"),
    ("repositoryUrl", "the repository is registered without an HTTP address"),
    ("server_url", "the repository is registered without an HTTP address"),
];

/// Returns a warning for the first use of each property that no run has.
pub(crate) fn never_set(template: &Template) -> Vec<Diagnostic> {
    let uses = first_uses(template);
    let warning = |(name, remedy): (&str, &str)| {
        Some(
            uses.get(name)?
                .diagnostic(Kind::Warning, format!("github.{name} is always empty here; {remedy}")),
        )
    };
    NEVER_SET.into_iter().filter_map(warning).collect()
}

/// Warns of the first use of each property that this run lacks.
pub(crate) fn warn_of_unknown(template: &Template, github: &Object, diags: &mut Diagnostics) {
    let uses = first_uses(template);
    for (name, reason) in SOMETIMES_UNKNOWN {
        if let Some(at) = uses.get(&name.to_ascii_lowercase())
            && github.get(name).is_none_or(|value| value.as_text().is_empty())
        {
            diags.warn(*at, format!("github.{name} is empty in this run, because {reason}"));
        }
    }
}

/// Maps the names of properties, in lower case, to their first places.
fn first_uses(template: &Template) -> BTreeMap<String, Position> {
    let mut uses = BTreeMap::new();
    add_uses(template, false, &mut uses);
    uses
}

fn add_uses(template: &Template, is_condition: bool, uses: &mut BTreeMap<String, Position>) {
    let mut add = |seen: Visit<'_>| {
        if let Visit::Property { context, name } = seen
            && context.eq_ignore_ascii_case("github")
        {
            uses.entry(name.to_ascii_lowercase()).or_insert(template.at);
        }
    };
    match &template.content {
        Content::Expression(expression) => expression.visit(&mut add),
        Content::Text(text) if is_condition => {
            Expression::parse(text, &STEP_CONDITION).iter().for_each(|expression| expression.visit(&mut add));
        }
        Content::List(items) => items.iter().for_each(|item| add_uses(item, false, uses)),
        Content::Map(entries) => {
            for (key, value) in entries {
                add_uses(value, matches!(&key.content, Content::Text(name) if name == "if"), uses);
            }
        }
        _ => {}
    }
}
