//! Reads `action.yml`. Rules: GitHub, "Metadata syntax"; actions/runner `ActionManifestManager.cs`.

use domain::{Hook, Runtime, Variables};

use super::fields::{Entry, entries, get, plain};
use super::step::{self, Step, steps};
use crate::compile::{computed, variables};
use crate::complaints::Complaints;
use crate::diagnostic::{At, cut};
use crate::expression::Expression;
use crate::schema;
use crate::template::{Content, Template};
use crate::yaml::{self, Node, Value};

/// What `runs.using` may be.
const USING: &str = "composite, docker, node12, node16, node20, node24";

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
    Program { runtime: Runtime, pre: Hook, main: String, post: Hook },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ActionInput {
    pub name: String,
    /// Used if the input is not given.
    pub default: Option<String>,
}

impl ActionFile {
    /// A directory that has a Dockerfile and no `action.yml`.
    pub(crate) fn of_dockerfile(name: &str) -> Self {
        let runtime = Runtime::Container { image: name.to_owned(), args: None, env: Vec::new() };
        let (pre, main, post) = (Hook::default(), String::new(), Hook::default());
        Self { inputs: Vec::new(), runs: Runs::Program { runtime, pre, main, post } }
    }
}

/// Returns the action with its template, if it could be read, and its problems.
pub(crate) fn action(bytes: &[u8]) -> (Option<(ActionFile, Template)>, Complaints) {
    let mut c = Complaints::default();
    let node = match yaml::parse(bytes) {
        Ok(node) => node,
        Err(error) => {
            c.add(error);
            return (None, c);
        }
    };
    let (using, at) = using(&node);
    let (definition, node_version) = match using.to_ascii_lowercase().as_str() {
        "" | "composite" => (&schema::COMPOSITE_ACTION, 0),
        "docker" => (&schema::CONTAINER_ACTION, 0),
        // GitHub runs actions for these versions with Node.js 20, too.
        "node12" | "node16" | "node20" => (&schema::NODE_ACTION, 20),
        "node24" => (&schema::NODE_ACTION, 24),
        _ => {
            let using = cut(&using);
            c.unsupported(at, format!("actions with using: {using:?} are not supported. Allowed: {USING}"));
            return (None, c);
        }
    };
    let template = schema::read(&node, definition, &mut c);
    let Some(runs) = get(&template, "runs") else { return (None, c) };
    computed(&template, definition, &mut c);
    let runs = match node_version {
        0 if using.eq_ignore_ascii_case("docker") => of_container(runs, &mut c),
        0 => of_steps(runs, get(&template, "outputs"), &mut c),
        version => of_node(runs, version, &mut c),
    };
    let inputs = get(&template, "inputs").map(inputs).unwrap_or_default();
    (Some((ActionFile { inputs, runs }, template)), c)
}

/// The value of `runs.using`, which decides what else the file may have.
fn using(node: &Node) -> (String, At) {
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

fn of_steps(runs: &Template, outputs: Option<&Template>, c: &mut Complaints) -> Runs {
    let read = get(runs, "steps").map(|node| steps(node, &schema::ACTION_CONDITION, c)).unwrap_or_default();
    for step in &read {
        if let step::Action::Run { shell: None, .. } = step.action {
            c.invalid(step.at, "Required property is missing: shell");
        }
    }
    Runs::Steps { steps: read, outputs: outputs.map(self::outputs).unwrap_or_default() }
}

fn of_node(runs: &Template, version: u16, c: &mut Complaints) -> Runs {
    let (pre, post) = (hook(runs, ("pre", "pre-if"), c), hook(runs, ("post", "post-if"), c));
    Runs::Program { runtime: Runtime::Node { version }, pre, main: word(runs, "main"), post }
}

fn of_container(runs: &Template, c: &mut Complaints) -> Runs {
    let args = get(runs, "args").map(|args| match &args.content {
        Content::List(items) => items.iter().filter_map(single).collect(),
        _ => Vec::new(),
    });
    let runtime = Runtime::Container { image: word(runs, "image"), args, env: variables(get(runs, "env")) };
    let pre = hook(runs, ("pre-entrypoint", "pre-if"), c);
    let post = hook(runs, ("post-entrypoint", "post-if"), c);
    Runs::Program { runtime, pre, main: word(runs, "entrypoint"), post }
}

fn hook(runs: &Template, (program, condition): (&str, &str), c: &mut Complaints) -> Hook {
    let hook = Hook { program: word(runs, program), condition: word(runs, condition) };
    if let Some(node) = get(runs, condition)
        && let Err(error) = Expression::parse(hook.condition.trim(), &schema::ACTION_CONDITION)
    {
        c.invalid(node.at, schema::explained(&error, &schema::ACTION_CONDITION));
    }
    hook
}

/// Empty if the key is missing.
fn word(runs: &Template, name: &str) -> String {
    get(runs, name).and_then(plain).map(|found| found.value).unwrap_or_default()
}

/// A single value as text, with expressions in `${{ }}`.
fn single(node: &Template) -> Option<String> {
    let key = Template { at: node.at, content: Content::Text("x".to_owned()) };
    let map = Template { at: node.at, content: Content::Map(vec![(key, node.clone())]) };
    variables(Some(&map)).pop().map(|(_, value)| value)
}

fn inputs(template: &Template) -> Vec<ActionInput> {
    let input = |entry: Entry<'_>| ActionInput {
        name: entry.key.to_owned(),
        default: get(entry.value, "default").and_then(single),
    };
    entries(template).map(input).collect()
}

fn outputs(template: &Template) -> Variables {
    let output = |entry: Entry<'_>| Some((entry.key.to_owned(), single(get(entry.value, "value")?)?));
    entries(template).filter_map(output).collect()
}
