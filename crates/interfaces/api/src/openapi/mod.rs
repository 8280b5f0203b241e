//! Writes the operations as an OpenAPI 3.1 document.

pub(crate) mod schemas;

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use crate::declaration::parameters::{self, Parameter, Values};
use crate::declaration::{Access, Declaration, Media, SchemaFn, Success, schema};
use crate::dto::TokenRight;
use crate::endpoint::Endpoint;
use crate::problem::{Code, Problem};
use schemas::{SCHEMA_PREFIX, Schemas};

const DESCRIPTION: &str = "Any node answers every request. A change is answered once a quorum has committed it. A read sees \
    every change that was answered before it, unless its answer has the header `Troupe-Stale`; \
    `X-Troupe-Index` gives the last log entry. Times are milliseconds since \
    1970-01-01 UTC. HEAD is supported wherever GET is. Parameters that are not described here are refused.";
const TAGS: [(&str, &str); 9] = [
    ("runs", "Runs: executions of a workflow for one event, or of an ad hoc job."),
    ("jobs", "Jobs of runs, with their attempts, output and artifacts."),
    ("queue", "The queue: its policy, its shares, and why jobs wait."),
    ("repositories", "Repositories with their settings, webhooks and deliveries."),
    ("cluster", "The cluster, its nodes and its members."),
    ("events", "Changes as a stream, and rules that tell people of failures."),
    ("connections", "Forges and identity providers, and the repositories that can be enabled in them."),
    ("people", "People, their roles and own tokens, and the audit log."),
    ("tokens", "Tokens, which give access to the API."),
];
/// Security schemes for webhooks: the scheme's name, its header and its description.
const SIGNATURES: [(&str, &str, &str); 7] = [
    ("githubSignature", "X-Hub-Signature-256", "GitHub: `sha256=` and the HMAC in hexadecimal."),
    ("giteaSignature", "X-Gitea-Signature", "Gitea: the HMAC in hexadecimal."),
    ("forgejoSignature", "X-Forgejo-Signature", "Forgejo: the HMAC in hexadecimal."),
    ("gogsSignature", "X-Gogs-Signature", "Gogs: the HMAC in hexadecimal."),
    (
        "gitlabToken",
        "X-Gitlab-Token",
        "GitLab: the secret itself. A secret that begins with `whsec_` is used for `webhook-signature` instead.",
    ),
    (
        "bitbucketSignature",
        "X-Hub-Signature",
        "Bitbucket, Cloud and Data Center: `sha256=` and the HMAC in hexadecimal.",
    ),
    (
        "webhookSignature",
        "webhook-signature",
        "Standard Webhooks: `v1,` and the HMAC of id, time and body in base64.",
    ),
];

pub(crate) fn document(operations: &[&Endpoint]) -> Value {
    let mut schemas = Schemas::default();
    let codes = code_descriptions();
    let failures =
        operations.iter().flat_map(|operation| failures(operation)).map(|(_, code_names)| code_names);
    let responses: BTreeMap<_, _> =
        failures.map(|code_names| (code_names.join("-or-"), error_response(&code_names, &codes))).collect();
    let paths = paths(operations, &mut schemas);
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Troupe",
            "version": env!("CARGO_PKG_VERSION"),
            "summary": "A build cluster of identical peers, with optional workers.",
            "description": DESCRIPTION,
            "license": { "name": env!("CARGO_PKG_LICENSE"), "identifier": env!("CARGO_PKG_LICENSE") },
        },
        "servers": [{ "url": "/", "description": "The node that serves this description." }],
        "tags": TAGS.map(|(name, about)| json!({ "name": name, "description": about })),
        "paths": paths,
        "components": {
            "schemas": schemas.definitions(),
            "responses": responses,
            "securitySchemes": security_schemes(),
            "headers": {
                "X-Troupe-Index": {
                    "description": "Index of the last log entry that this node has applied.",
                    "required": true,
                    "schema": { "type": "integer", "format": "uint64", "minimum": 0 },
                },
                "Retry-After": {
                    "description": "Seconds to wait before trying again.",
                    "required": true,
                    "schema": { "type": "integer", "minimum": 0 },
                },
                "WWW-Authenticate": {
                    "description": "Always `Bearer realm=\"troupe\"`.",
                    "required": true,
                    "schema": { "const": "Bearer realm=\"troupe\"" },
                },
            },
        },
    })
}

pub fn paths(operations: &[&Endpoint], schemas: &mut Schemas) -> BTreeMap<&'static str, Map<String, Value>> {
    // Every error response refers to this schema.
    schemas.answer(schema::<Problem>);
    let mut paths = BTreeMap::new();
    for operation in operations {
        let item = paths.entry(operation.path).or_insert_with(|| path_item(operation.path));
        let method = operation.method.as_str().to_ascii_lowercase();
        item.insert(method, write_operation(operation, schemas));
    }
    paths
}

/// Returns the error codes by name, each with the doc comment of its `Code` variant.
pub fn code_descriptions() -> BTreeMap<String, (Code, String)> {
    let schema = schemars::schema_for!(Code).to_value();
    let all = schema["oneOf"].as_array().into_iter().flatten();
    all.filter_map(|one| {
        let code = serde_json::from_value(one["const"].clone()).ok()?;
        Some((one["const"].as_str()?.to_owned(), (code, one["description"].as_str()?.to_owned())))
    })
    .collect()
}

fn path_item(path: &str) -> Map<String, Value> {
    let names = path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let declared = names.filter_map(|name| parameters::PATH_PARAMETERS.iter().find(|one| one.name == name));
    let parameters: Vec<_> = declared.map(|one| parameter(one, "path")).collect();
    let mut item = Map::new();
    if !parameters.is_empty() {
        item.insert("parameters".to_owned(), parameters.into());
    }
    item
}

fn parameter(parameter: &Parameter, location: &str) -> Value {
    let mut object = json!({
        "name": parameter.name,
        "in": location,
        "description": parameter.description,
        "required": location == "path",
        "schema": values_schema(parameter.values),
    });
    if let Values::Text { example, .. } = parameter.values {
        object["example"] = example.into();
    }
    object
}

fn values_schema(values: Values) -> Value {
    match values {
        Values::Integer { min, max, default } => {
            let mut schema = json!({ "type": "integer", "minimum": min });
            if max == u64::MAX {
                schema["format"] = "uint64".into();
            } else {
                schema["maximum"] = max.into();
            }
            if let Some(default) = default {
                schema["default"] = default.into();
            }
            schema
        }
        Values::Flag => json!({ "type": "boolean", "default": false }),
        Values::Name(names) => json!({ "type": "string", "enum": names }),
        Values::Text { pattern, .. } => json!({ "type": "string", "pattern": pattern }),
    }
}

fn write_operation(operation: &Declaration, schemas: &mut Schemas) -> Value {
    let query = operation.query.iter().map(|one| parameter(one, "query"));
    let parameters: Vec<_> =
        query.chain(operation.headers.iter().map(|one| parameter(one, "header"))).collect();
    let mut responses = Map::new();
    for success in operation.successes {
        responses.insert(success.status.to_string(), answer(success, operation.answer, schemas));
    }
    for (status, code_names) in failures(operation) {
        let location = format!("#/components/responses/{}", code_names.join("-or-"));
        responses.insert(status.to_string(), json!({ "$ref": location }));
    }
    let mut object = json!({
        "operationId": operation.id(),
        "summary": operation.doc_paragraph(0),
        "tags": [operation.tag],
        "security": security(operation.access),
        "responses": responses,
    });
    if let Some(description) = operation.doc_paragraph(1) {
        object["description"] = description.into();
    }
    if !parameters.is_empty() {
        object["parameters"] = parameters.into();
    }
    if operation.takes_body() {
        let content = content(operation.body, |schema_fn| schemas.request(schema_fn));
        object["requestBody"] = json!({ "required": true, "content": content });
    }
    object
}

fn content(media: &[Media], mut schema: impl FnMut(SchemaFn) -> Value) -> Value {
    let all = media.iter().map(|one| match one {
        Media::Json(schema_fn) => ("application/json".to_owned(), json!({ "schema": schema(*schema_fn) })),
        Media::Form => {
            let payload = json!({ "type": "string", "contentMediaType": "application/json" });
            let form =
                json!({ "type": "object", "required": ["payload"], "properties": { "payload": payload } });
            ("application/x-www-form-urlencoded".to_owned(), json!({ "schema": form }))
        }
        // OpenAPI 3.1 has no keyword for the items of a stream.
        Media::Events(schema_fn) => (
            "text/event-stream".to_owned(),
            json!({ "schema": { "type": "string" }, "x-event-data": schema(*schema_fn) }),
        ),
        Media::Text(kind) => ((*kind).to_owned(), json!({ "schema": { "type": "string" } })),
        // In OpenAPI 3.1, a body of raw bytes has no schema.
        Media::Bytes => ("application/octet-stream".to_owned(), json!({})),
        Media::Zip => ("application/zip".to_owned(), json!({})),
    });
    all.collect::<Map<_, _>>().into()
}

fn header_ref(name: &str) -> Value {
    json!({ "$ref": format!("#/components/headers/{name}") })
}

fn answer(success: &Success, media: &[Media], schemas: &mut Schemas) -> Value {
    let mut headers = json!({ "X-Troupe-Index": header_ref("X-Troupe-Index") });
    for one in success.headers {
        headers[one.name] =
            json!({ "description": one.description, "required": true, "schema": values_schema(one.values) });
    }
    json!({
        "description": success.description,
        "headers": headers,
        "content": content(media, |schema_fn| schemas.answer(schema_fn)),
    })
}

/// Returns the names of an operation's error codes, grouped by HTTP status.
fn failures(operation: &Declaration) -> BTreeMap<u16, Vec<String>> {
    let mut failures: BTreeMap<u16, Vec<String>> = BTreeMap::new();
    for code in operation.errors() {
        failures.entry(code.status().as_u16()).or_default().push(code.name());
    }
    failures
}

/// Builds the OpenAPI response object for error codes that have the same HTTP status.
fn error_response(code_names: &[String], codes: &BTreeMap<String, (Code, String)>) -> Value {
    let mut headers = json!({ "X-Troupe-Index": header_ref("X-Troupe-Index") });
    let known = || code_names.iter().filter_map(|name| Some((name, codes.get(name)?)));
    if known().all(|(_, (code, _))| code.retry_after().is_some()) {
        headers["Retry-After"] = header_ref("Retry-After");
    }
    if known().any(|(_, (code, _))| *code == Code::Unauthorized) {
        headers["WWW-Authenticate"] = header_ref("WWW-Authenticate");
    }
    let lines: Vec<_> = known().map(|(name, (_, about))| format!("`{name}`: {about}")).collect();
    let only = json!({ "properties": { "code": { "enum": code_names } } });
    let schema = json!({ "allOf": [{ "$ref": format!("{SCHEMA_PREFIX}Problem") }, only] });
    json!({
        "description": lines.join("\n\n"),
        "headers": headers,
        "content": { "application/problem+json": { "schema": schema } },
    })
}

fn security(access: Access) -> Value {
    match access {
        // OpenAPI 3.1 allows role names for any security scheme, so list the required right.
        Access::Token(right) => json!([{ "token": [TokenRight::from(right)] }]),
        Access::Signature => SIGNATURES.iter().map(|(name, ..)| json!({ *name: [] })).collect(),
        Access::Anyone => json!([]),
    }
}

fn security_schemes() -> Value {
    let mut all = json!({
        "token": {
            "type": "http",
            "scheme": "bearer",
            "description": "A token from `createToken`. Its right is `read`, `submit` or `admin`; each includes those \
                            before it.",
        },
    });
    for (scheme, name, about) in SIGNATURES {
        all[scheme] = json!({ "type": "apiKey", "in": "header", "name": name, "description": about });
    }
    all
}
