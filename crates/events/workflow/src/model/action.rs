//! Reads `action.yml`. Rules: GitHub, "Metadata syntax"; actions/runner `ActionManifestManager.cs`.

use domain::{ActionHook, Runtime, Variables};

use super::fields::{Entry, entries, get, literal_text};
use super::step::{self, Step, steps};
use crate::compile::variables;
use crate::diagnostic::{Position, excerpt};
use crate::diagnostic_list::Diagnostics;
use crate::expression::Expression;
use crate::schema;
use crate::template::{Content, Template};
use crate::yaml::{self, Node, Value};

/// The supported values of `runs.using`, for error messages.
const SUPPORTED_RUNTIMES: &str = "composite, docker, node12, node16, node20, node24";

/// An action, as its `action.yml` describes it.
#[derive(Debug, Clone, PartialEq)]
pub struct ActionFile {
    pub inputs: Vec<ActionInput>,
    pub runs: Runs,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Runs {
    /// A composite action.
    Steps {
        steps: Vec<Step>,
        /// Names and values, with expressions as text.
        outputs: Variables,
    },
    /// A JavaScript or a Docker container action. The fields are those of [`domain::Program`].
    Program { runtime: Runtime, pre: ActionHook, main: String, post: ActionHook },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ActionInput {
    pub name: String,
    /// The value to use if the step does not provide the input.
    pub default: Option<String>,
}

impl ActionFile {
    /// Describes an action whose directory has a Dockerfile but no `action.yml`.
    pub(crate) fn from_dockerfile(name: &str) -> Self {
        let runtime = Runtime::Container { image: name.to_owned(), args: None, env: Vec::new() };
        let pre = ActionHook::default();
        let main = String::new();
        let post = ActionHook::default();
        Self { inputs: Vec::new(), runs: Runs::Program { runtime, pre, main, post } }
    }
}

/// Parses an `action.yml`. Returns the action and its template if the file is readable, and all problems
/// found.
pub(crate) fn parse_action(bytes: &[u8]) -> (Option<(ActionFile, Template)>, Diagnostics) {
    let mut diags = Diagnostics::default();
    let mut node = match yaml::parse(bytes) {
        Ok(node) => node,
        Err(error) => {
            diags.add(error);
            return (None, diags);
        }
    };
    crate::dialect::translate_action(&mut node);
    let (using, at) = find_runtime(&node);
    let (definition, node_version) = match using.to_ascii_lowercase().as_str() {
        "" | "composite" => (&schema::COMPOSITE_ACTION, 0),
        "docker" => (&schema::CONTAINER_ACTION, 0),
        // GitHub also runs `node12` and `node16` actions with Node.js 20.
        "node12" | "node16" | "node20" => (&schema::JAVASCRIPT_ACTION, 20),
        "node24" => (&schema::JAVASCRIPT_ACTION, 24),
        _ => {
            let using = excerpt(&using);
            diags.unsupported(
                at,
                format!("actions with using: {using:?} are not supported. Allowed: {SUPPORTED_RUNTIMES}"),
            );
            return (None, diags);
        }
    };
    let template = schema::read(&node, definition, &mut diags);
    let Some(runs) = get(&template, "runs") else { return (None, diags) };
    let runs = match node_version {
        0 if using.eq_ignore_ascii_case("docker") => parse_container_runs(runs, &mut diags),
        0 => parse_composite_runs(runs, get(&template, "outputs"), &mut diags),
        version => parse_node_runs(runs, version, &mut diags),
    };
    let inputs = get(&template, "inputs").map(inputs).unwrap_or_default();
    (Some((ActionFile { inputs, runs }, template)), diags)
}

/// Returns the value and position of `runs.using`, which selects the schema for the rest of the file.
fn find_runtime(node: &Node) -> (String, Position) {
    let under = |node: &Node, name: &str| match &node.value {
        Value::Map(entries) => {
            entries.iter().find(|(key, _)| key.text == name).map(|(_, value)| value.clone())
        }
        _ => None,
    };
    match under(node, "runs").and_then(|runs| under(&runs, "using")) {
        Some(Node { value: Value::Scalar(scalar), at, .. }) => (scalar.text, at),
        _ => (String::new(), node.at),
    }
}

fn parse_composite_runs(runs: &Template, outputs: Option<&Template>, diags: &mut Diagnostics) -> Runs {
    let read =
        get(runs, "steps").map(|node| steps(node, &schema::ACTION_CONDITION, diags)).unwrap_or_default();
    for step in &read {
        if let step::Action::Run { shell: None, .. } = step.action {
            diags.invalid(step.at, "Required property is missing: shell");
        }
    }
    Runs::Steps { steps: read, outputs: outputs.map(self::outputs).unwrap_or_default() }
}

fn parse_node_runs(runs: &Template, version: u16, diags: &mut Diagnostics) -> Runs {
    let pre = hook(runs, "pre", "pre-if", diags);
    let post = hook(runs, "post", "post-if", diags);
    Runs::Program { runtime: Runtime::Node { version }, pre, main: text_or_empty(runs, "main"), post }
}

fn parse_container_runs(runs: &Template, diags: &mut Diagnostics) -> Runs {
    let args = get(runs, "args").map(|args| match &args.content {
        Content::List(items) => items.iter().filter_map(scalar_source).collect(),
        _ => Vec::new(),
    });
    let runtime =
        Runtime::Container { image: text_or_empty(runs, "image"), args, env: variables(get(runs, "env")) };
    let pre = hook(runs, "pre-entrypoint", "pre-if", diags);
    let post = hook(runs, "post-entrypoint", "post-if", diags);
    Runs::Program { runtime, pre, main: text_or_empty(runs, "entrypoint"), post }
}

fn hook(runs: &Template, program: &str, condition: &str, diags: &mut Diagnostics) -> ActionHook {
    let hook =
        ActionHook { program: text_or_empty(runs, program), condition: text_or_empty(runs, condition) };
    if let Some(node) = get(runs, condition)
        && let Err(error) = Expression::parse(hook.condition.trim(), &schema::ACTION_CONDITION)
    {
        diags.invalid(node.at, schema::message_with_hint(&error, &schema::ACTION_CONDITION));
    }
    hook
}

/// Returns the literal text under a key, or an empty string if the key is missing.
fn text_or_empty(runs: &Template, name: &str) -> String {
    get(runs, name).and_then(literal_text).map(|found| found.value).unwrap_or_default()
}

/// Returns a scalar's source text, with expressions wrapped in `${{ }}`.
fn scalar_source(node: &Template) -> Option<String> {
    let key = Template { at: node.at, content: Content::Text("x".to_owned()) };
    let map = Template { at: node.at, content: Content::Map(vec![(key, node.clone())]) };
    variables(Some(&map)).pop().map(|(_, value)| value)
}

fn inputs(template: &Template) -> Vec<ActionInput> {
    let input = |entry: Entry<'_>| ActionInput {
        name: entry.key.to_owned(),
        default: get(entry.value, "default").and_then(scalar_source),
    };
    entries(template).map(input).collect()
}

fn outputs(template: &Template) -> Variables {
    let output = |entry: Entry<'_>| Some((entry.key.to_owned(), scalar_source(get(entry.value, "value")?)?));
    entries(template).filter_map(output).collect()
}
