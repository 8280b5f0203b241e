//! Replaces the keys that only Gitea or Forgejo know. A value of the wrong form stays, for the schema to report.

use crate::diagnostic::Position;
use crate::diagnostic_list::Diagnostics;
use crate::yaml::{Key, Node, Scalar, ScalarType, Value};

const IDENTITY_KEY: &str = "enable-openid-connect";
const LEVELS: [&str; 3] = ["none", "read", "write"];

pub(super) fn translate(workflow: &mut Node, diags: &mut Diagnostics) {
    if let Some((at, true)) = take_flag(workflow, "enable-email-notifications") {
        diags.warn(
            at,
            "enable-email-notifications has no effect here; the cluster's notifications decide who gets mail",
        );
    }
    translate_permissions(workflow, diags);
    let identity = take_flag(workflow, IDENTITY_KEY);
    // Every job may get a copy, so take no more than a valid value can hold.
    let permissions = child(workflow, "permissions").filter(|node| node.size() < 16 * 1024).cloned();
    for job in children(workflow, "jobs") {
        add_token_variable(job, "FORGEJO_TOKEN");
        add_token_variable(job, "GITHUB_TOKEN");
        translate_permissions(job, diags);
        if let Some((at, true)) = take_flag(job, IDENTITY_KEY).or(identity) {
            allow_identity(job, permissions.as_ref(), at, diags);
        }
        if child(job, "uses").is_some()
            && let Some(labels) = take(job, "runs-on")
        {
            diags.warn(labels.at, "runs-on has no effect beside uses; the called jobs name their own labels");
        }
        children(job, "services").for_each(translate_command);
    }
}

/// Forgejo gives every step the token. Here only a script that reads the variable gets it, and the workflow's own value wins.
fn add_token_variable(job: &mut Node, name: &str) {
    let of_container = child(job, "container").and_then(|container| child(container, "env"));
    if of_container.is_some_and(|env| child(env, name).is_some()) {
        return;
    }
    let Some(Node { value: Value::List(steps), .. }) = child(job, "steps") else { return };
    for step in steps {
        let at = step.at;
        if child(step, "run").is_some_and(|run| reads_variable(text(run).unwrap_or_default(), name)) {
            set_default(step, "env", empty_map(at));
            if let Some(env) = child(step, "env") {
                // The translation of expressions makes the token the default of this.
                set_default(env, name, text_node(at, &format!("${{{{ env.{name} }}}}")));
            }
        }
    }
}

fn reads_variable(script: &str, name: &str) -> bool {
    let ends_name = |c: char| !c.is_ascii_alphanumeric() && c != '_';
    script
        .split('$')
        .skip(1)
        .any(|rest| rest.trim_start_matches(['{', '#']).split(ends_name).next() == Some(name))
}

/// Gitea divides `contents` into `code` and `releases`, and each of them overrides it.
fn translate_permissions(owner: &mut Node, diags: &mut Diagnostics) {
    let Some(permissions) = child(owner, "permissions") else { return };
    let at = permissions.at;
    if let Some(level) = take_level(permissions, "projects") {
        set_default(permissions, "repository-projects", text_node(at, LEVELS[level]));
    }
    if take_level(permissions, "wiki").is_some() {
        diags.warn(at, "the permission wiki has no effect here");
    }
    let parts = ["code", "releases"].map(|name| take_level(permissions, name));
    if parts == [None, None] {
        return;
    }
    let contents = take_level(permissions, "contents").unwrap_or(0);
    let [code, releases] = parts.map(|level| level.unwrap_or(contents));
    let level = LEVELS[code.max(releases)];
    if code != releases {
        diags.warn(
            at,
            format!("code and releases are one permission here, so the token gets contents: {level}"),
        );
    }
    set_default(permissions, "contents", text_node(at, level));
}

fn allow_identity(job: &mut Node, of_workflow: Option<&Node>, at: Position, diags: &mut Diagnostics) {
    let stated = take(job, "permissions").or_else(|| of_workflow.cloned());
    let mut permissions = stated.filter(|node| text(node) != Some("read-all")).unwrap_or_else(|| {
        diags.warn(at, format!("with {IDENTITY_KEY}, the job's token may only read contents; list what else it needs in permissions"));
        let mut permissions = empty_map(at);
        set_default(&mut permissions, "contents", text_node(at, "read"));
        permissions
    });
    set_default(&mut permissions, "id-token", text_node(at, "write"));
    set_default(job, "permissions", permissions);
}

/// Turns a service's list `cmd` into the command line `command`.
fn translate_command(service: &mut Node) {
    let Some(Node { at, value: Value::List(words) }) = child(service, "cmd") else { return };
    let Some(words) = words.iter().map(|word| text(word).map(quote)).collect::<Option<Vec<_>>>() else {
        return;
    };
    let command = text_node(*at, &words.join(" "));
    if child(service, "command").is_none() {
        take(service, "cmd");
        set_default(service, "command", command);
    }
}

fn quote(word: &str) -> String {
    format!("\"{}\"", word.replace('\\', r"\\").replace('"', "\\\""))
}

fn take_flag(map: &mut Node, name: &str) -> Option<(Position, bool)> {
    let Value::Scalar(Scalar { plain: ScalarType::Boolean(flag), .. }) = child(map, name)?.value else {
        return None;
    };
    Some((take(map, name)?.at, flag))
}

/// Returns an index of [`LEVELS`].
fn take_level(permissions: &mut Node, name: &str) -> Option<usize> {
    let written = text(child(permissions, name)?)?;
    let level = LEVELS.iter().position(|level| *level == written)?;
    take(permissions, name).map(|_| level)
}

fn entries(map: &mut Node) -> Option<&mut Vec<(Key, Node)>> {
    if let Value::Map(entries) = &mut map.value { Some(entries) } else { None }
}

fn child<'a>(map: &'a mut Node, name: &str) -> Option<&'a mut Node> {
    entries(map)?.iter_mut().find(|(key, _)| key.text == name).map(|(_, value)| value)
}

/// Returns the values of the map under the key `name`.
fn children<'a>(map: &'a mut Node, name: &str) -> impl Iterator<Item = &'a mut Node> {
    child(map, name).and_then(entries).into_iter().flatten().map(|(_, value)| value)
}

fn take(map: &mut Node, name: &str) -> Option<Node> {
    let entries = entries(map)?;
    let index = entries.iter().position(|(key, _)| key.text == name)?;
    Some(entries.remove(index).1)
}

fn set_default(map: &mut Node, name: &str, value: Node) {
    if let Some(entries) = entries(map)
        && entries.iter().all(|(key, _)| !key.text.eq_ignore_ascii_case(name))
    {
        entries.push((Key { at: value.at, text: name.to_owned() }, value));
    }
}

fn text(node: &Node) -> Option<&str> {
    if let Value::Scalar(scalar) = &node.value { Some(&scalar.text) } else { None }
}

fn text_node(at: Position, text: &str) -> Node {
    Node {
        at,
        value: Value::Scalar(Scalar { text: text.to_owned(), plain: ScalarType::Text, has_tag: false }),
    }
}

fn empty_map(at: Position) -> Node {
    Node { at, value: Value::Map(Vec::new()) }
}
