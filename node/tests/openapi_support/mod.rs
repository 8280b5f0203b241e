//! Reads a node's API description and compares it with the node's answers.

use std::collections::HashMap;
use std::sync::Arc;

use jsonschema::Validator;
use parking_lot::Mutex;
use reqwest::{Method, RequestBuilder, Response};
use serde_json::{Map, Value, json};

use crate::support::Alone;

/// HTTP methods; the other keys of a path item are not operations.
pub const METHODS: [&str; 7] = ["get", "put", "post", "delete", "patch", "head", "options"];

/// `/v1/openapi.json` as a node returns it.
pub struct Description {
    pub document: Value,
    /// By the text of their schema. Building one takes far longer than a request.
    validators: Mutex<HashMap<String, Arc<Validator>>>,
}

/// An operation from the description.
#[derive(Debug, Clone)]
pub struct Operation {
    pub method: String,
    pub path: String,
    pub about: Value,
    /// The parameters of the operation and of its path.
    pub parameters: Vec<Value>,
}

impl Operation {
    pub fn name(&self) -> String {
        format!("{} {}", self.method.to_uppercase(), self.path)
    }

    pub fn method(&self) -> Method {
        self.method.to_uppercase().parse().unwrap()
    }

    /// The path with example values for its names.
    pub fn example(&self) -> String {
        self.parameters.iter().filter(|one| one["in"] == "path").fold(self.path.clone(), |path, one| {
            let example = one["example"].as_str().unwrap_or("1").replace('/', "%2F");
            path.replace(&format!("{{{}}}", one["name"].as_str().unwrap()), &example)
        })
    }

    /// The right that its token needs; None if it takes no token.
    pub fn right(&self) -> Option<&str> {
        self.about["security"][0]["token"][0].as_str()
    }

    /// Whether the path can belong to this operation: the number of parts and the fixed parts are the same.
    fn matches(&self, path: &str) -> bool {
        let own: Vec<_> = self.path.split('/').collect();
        let given: Vec<_> = path.split('/').collect();
        own.len() == given.len()
            && own.iter().zip(given).all(|(own, given)| own.starts_with('{') || *own == given)
    }
}

impl Description {
    /// Fetches the description without a token.
    pub fn new(document: Value) -> Self {
        Self { document, validators: Mutex::default() }
    }

    pub async fn of(node: &Alone) -> Self {
        let answer = node.http.get(node.url("/v1/openapi.json")).send().await.unwrap();
        assert_eq!(
            (answer.status(), &answer.headers()["content-type"]),
            (reqwest::StatusCode::OK, &reqwest::header::HeaderValue::from_static("application/json"))
        );
        Self::new(answer.json().await.unwrap())
    }

    pub fn operations(&self) -> Vec<Operation> {
        let mut all = Vec::new();
        for (path, item) in self.document["paths"].as_object().unwrap() {
            for (method, about) in item.as_object().unwrap().iter().filter(|(key, _)| *key != "parameters") {
                assert!(METHODS.contains(&method.as_str()), "{path}: {method}");
                let of = |value: &Value| value["parameters"].as_array().cloned().unwrap_or_default();
                all.push(Operation {
                    method: method.clone(),
                    path: path.clone(),
                    about: about.clone(),
                    parameters: [of(item), of(about)].concat(),
                });
            }
        }
        all
    }

    pub fn operation(&self, method: &str, path: &str) -> Operation {
        let all = self.operations();
        let path = path.split('?').next().unwrap();
        let mut found: Vec<_> =
            all.iter().filter(|one| one.method.eq_ignore_ascii_case(method) && one.matches(path)).collect();
        // A fixed part takes precedence over a name.
        found.sort_by_key(|one| one.path.matches('{').count());
        (*found.first().unwrap_or_else(|| panic!("{method} {path} is not described"))).clone()
    }

    /// Follows a reference.
    pub fn resolve<'a>(&'a self, value: &'a Value) -> &'a Value {
        match value["$ref"].as_str() {
            Some(target) => {
                self.document.pointer(target.trim_start_matches('#')).unwrap_or_else(|| panic!("{target}"))
            }
            None => value,
        }
    }

    /// A validator for a schema of the document. It refuses fields that are not described.
    pub fn validator(&self, schema: &Value) -> Arc<Validator> {
        let mut validators = self.validators.lock();
        let known = validators.entry(schema.to_string());
        Arc::clone(known.or_insert_with(|| Arc::new(self.build_validator(schema))))
    }

    fn build_validator(&self, schema: &Value) -> Validator {
        let mut schemas: Map<String, Value> =
            self.document["components"]["schemas"].as_object().unwrap().clone();
        for schema in schemas.values_mut().filter(|schema| schema["properties"].is_object()) {
            schema["additionalProperties"] = json!(false);
        }
        let mut root = schema.clone();
        root["components"] = json!({ "schemas": schemas });
        jsonschema::draft202012::new(&root).unwrap()
    }

    /// Panics unless the value matches the schema.
    pub fn check(&self, what: &str, schema: &Value, value: &Value) {
        let validator = self.validator(schema);
        let wrong: Vec<_> =
            validator.iter_errors(value).map(|error| format!("{}: {error}", error.instance_path())).collect();
        assert!(wrong.is_empty(), "{what}: {wrong:#?}\n{value:#}");
    }

    /// Panics unless the body matches the described schema.
    fn check_request(&self, operation: &Operation, body: &Value) {
        let schema = &operation.about["requestBody"]["content"]["application/json"]["schema"];
        assert!(!schema.is_null(), "{} takes no body", operation.name());
        self.check(&format!("the request {}", operation.name()), schema, body);
    }

    /// Sends a request. Its body, if any, and the answer must be as described.
    pub async fn call(&self, node: &Alone, method: &str, path: &str, body: Option<Value>) -> Answer {
        let operation = self.operation(method, path);
        let request = node.authorized(operation.method(), path);
        match &body {
            Some(body) => {
                self.check_request(&operation, body);
                self.send(&operation, request.json(body)).await
            }
            None => self.send(&operation, request).await,
        }
    }

    /// Sends any request; the answer must be as described.
    pub async fn send(&self, operation: &Operation, request: RequestBuilder) -> Answer {
        self.expect(operation, request.send().await.unwrap()).await
    }

    /// Panics unless the answer is as described.
    pub async fn expect(&self, operation: &Operation, response: Response) -> Answer {
        let status = response.status().as_u16();
        let headers = response.headers().clone();
        let kind = headers.get("content-type").map_or("", |kind| kind.to_str().unwrap()).to_owned();
        let is_endless = operation.path == "/v1/events" && status == 200;
        let bytes = if is_endless { Default::default() } else { response.bytes().await.unwrap() };
        let what = format!("the answer {status} of {}", operation.name());
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let about = self.resolve(&operation.about["responses"][status.to_string()]);
        assert!(!about.is_null(), "{what} is not described: {text}");
        for (name, header) in about["headers"].as_object().unwrap() {
            let value = headers.get(name).unwrap_or_else(|| panic!("{what} has no {name}")).to_str().unwrap();
            let schema = &self.resolve(header)["schema"];
            // Numeric headers are text as well.
            let value = value.parse::<u64>().map_or_else(|_| json!(value), |number| json!(number));
            self.check(&format!("{name} of {what}"), schema, &value);
        }
        let media = &about["content"][&kind];
        assert!(!media.is_null(), "{what} is {kind}, which is not described");
        let body = if kind.ends_with("json") { serde_json::from_str(&text).unwrap() } else { Value::Null };
        if kind.ends_with("json") {
            self.check(&what, &media["schema"], &body);
        }
        Answer { status, kind, body, text }
    }
}

/// An answer that is as described.
#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    pub kind: String,
    /// The JSON body; null if the body is not JSON.
    pub body: Value,
    pub text: String,
}

impl Answer {
    /// The status and, for an error, its code.
    pub fn is(&self) -> (u16, &str) {
        (self.status, self.body["code"].as_str().unwrap_or_default())
    }
}
