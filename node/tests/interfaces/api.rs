//! The API, as `docs/openapi.json` describes it. Other tests check that a node answers as described.
//!
//! New values in answers are additions, like new fields: a program must expect an outcome, a state or an error code that it does not
//! know. A value that was there stays.

use serde_json::{Map, Value};

use super::baseline;
use super::facts::Facts;

/// Rights of tokens; each includes those before it.
const RIGHTS: [&str; 4] = ["read", "dispatch", "submit", "admin"];

#[test]
fn requests_that_worked_still_do_and_answers_have_what_they_had() {
    let description = include_str!("../../../docs/openapi.json");
    baseline::hold("api.txt", &facts(&serde_json::from_str(description).unwrap()));
}

/// The facts of an OpenAPI document.
pub fn facts(document: &Value) -> Facts {
    let mut reader = Reader { document, facts: Facts::default() };
    reader.read("problem", &document["components"]["schemas"]["Problem"]);
    for (path, item) in object(&document["paths"]) {
        for (method, about) in object(item).iter().filter(|(name, _)| *name != "parameters") {
            let name = format!("{} {path}", method.to_uppercase());
            reader.facts.offer(&name);
            reader.rights(&name, &about["security"]);
            for one in [&item["parameters"], &about["parameters"]].into_iter().flat_map(items) {
                reader.parameter(&name, one);
            }
            reader.request(&name, &about["requestBody"]);
            for (status, answer) in object(&about["responses"]) {
                reader.answer(&format!("{name} {status}"), answer);
            }
        }
    }
    reader.facts
}

struct Reader<'a> {
    document: &'a Value,
    facts: Facts,
}

impl<'a> Reader<'a> {
    fn resolve(&self, value: &'a Value) -> &'a Value {
        let target = value["$ref"].as_str().map(|target| target.trim_start_matches('#'));
        target.map_or(value, |target| self.document.pointer(target).unwrap())
    }

    fn rights(&mut self, name: &str, security: &Value) {
        let least = items(security).find_map(|one| one["token"][0].as_str());
        let enough = RIGHTS.iter().skip_while(|right| least.is_some_and(|least| **right != least));
        let signed = items(security).flat_map(|one| object(one).keys()).filter(|scheme| *scheme != "token");
        for scheme in signed {
            self.facts.offer(format!("{name} with {scheme}"));
        }
        if least.is_some() || items(security).next().is_none() {
            enough.for_each(|right| self.facts.offer(format!("{name} with a token to {right}")));
        }
        if items(security).next().is_none() {
            self.facts.offer(format!("{name} without a token"));
        }
    }

    fn parameter(&mut self, name: &str, one: &'a Value) {
        let place = one["in"].as_str().unwrap();
        let own = one["name"].as_str().unwrap();
        let at = format!("{name} {place} {own}");
        self.sent(&at, &one["schema"]);
        if one["required"] == true && place != "path" {
            self.facts.demand(name, format!("{place} {own}"));
        }
    }

    fn request(&mut self, name: &str, body: &'a Value) {
        for (kind, media) in object(&body["content"]) {
            let format = if kind == "application/json" { "" } else { kind };
            self.sent(format!("{name} body {format}").trim_end(), &media["schema"]);
        }
        if body["required"] == true {
            self.facts.demand(name, "body");
        }
    }

    fn answer(&mut self, at: &str, answer: &'a Value) {
        let answer = self.resolve(answer);
        self.facts.offer(at);
        object(&answer["headers"]).keys().for_each(|name| self.facts.offer(format!("{at} header {name}")));
        for (kind, media) in object(&answer["content"]) {
            self.facts.offer(format!("{at} is {kind}"));
            match kind.as_str() {
                "application/json" => self.read(at, &media["schema"]),
                // The rest of a problem is the same everywhere.
                "application/problem+json" => {
                    let codes = &media["schema"]["allOf"][1]["properties"]["code"]["enum"];
                    items(codes)
                        .for_each(|code| self.facts.offer(format!("{at} {}", code.as_str().unwrap())));
                }
                _ => {}
            }
        }
    }

    /// What a client sends: it may always send what it could.
    fn sent(&mut self, at: &str, schema: &'a Value) {
        let schema = self.resolve(schema);
        self.facts.offer(at);
        for one in ["anyOf", "oneOf"].into_iter().flat_map(|key| items(&schema[key])) {
            self.sent(at, one);
        }
        if let Some(words) = words(schema) {
            words.for_each(|word| self.facts.offer(format!("{at} takes {word}")));
        } else {
            types(schema).for_each(|kind| self.facts.offer(format!("{at} takes {kind}")));
        }
        for (key, demand) in [
            ("minimum", "at least %"),
            ("maximum", "at most %"),
            ("minLength", "at least % characters"),
            ("maxLength", "at most % characters"),
            ("maxItems", "at most % items"),
            ("pattern", "like %"),
        ] {
            if let Some(limit) = schema.get(key) {
                let limit = limit.as_str().map_or_else(|| limit.to_string(), str::to_owned);
                self.facts.demand(at, demand.replace('%', &limit));
            }
        }
        if let Some(default) = schema.get("default").filter(|value| !value.is_null()) {
            self.facts.offer(format!("{at} is {default} unless given"));
        }
        items(&schema["required"]).for_each(|name| self.facts.demand(at, name.as_str().unwrap()));
        self.inner(at, schema, Self::sent);
    }

    /// What a client reads: it need not expect more than it did.
    fn read(&mut self, at: &str, schema: &'a Value) {
        let schema = self.resolve(schema);
        self.facts.offer(at);
        for one in ["anyOf", "oneOf"].into_iter().flat_map(|key| items(&schema[key])) {
            self.read(at, one);
        }
        for word in words(schema).into_iter().flatten() {
            self.facts.offer(format!("{at} says {word}"));
        }
        types(schema).for_each(|kind| self.facts.demand(at, format!("may be {kind}")));
        let always: Vec<_> = items(&schema["required"]).collect();
        for name in object(&schema["properties"]).keys().filter(|name| !always.iter().any(|one| one == name))
        {
            self.facts.demand(format!("{at}.{name}"), "may be missing");
        }
        self.inner(at, schema, Self::read);
    }

    fn inner(&mut self, at: &str, schema: &'a Value, each: fn(&mut Self, &str, &'a Value)) {
        for (name, field) in object(&schema["properties"]) {
            each(self, &format!("{at}.{name}"), field);
        }
        if schema["items"].is_object() {
            each(self, &format!("{at}[]"), &schema["items"]);
        }
        if schema["additionalProperties"].is_object() {
            each(self, &format!("{at}.*"), &schema["additionalProperties"]);
        }
    }
}

/// The only values that there are, as JSON.
fn words(schema: &Value) -> Option<impl Iterator<Item = String>> {
    let all = schema["enum"].as_array().cloned().or_else(|| schema.get("const").map(|one| vec![one.clone()]));
    Some(all?.into_iter().filter(|word| !word.is_null()).map(|word| word.to_string()))
}

fn types(schema: &Value) -> impl Iterator<Item = &str> {
    schema["type"].as_str().into_iter().chain(items(&schema["type"]).filter_map(Value::as_str))
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn object(value: &Value) -> &Map<String, Value> {
    static NONE: std::sync::LazyLock<Map<String, Value>> = std::sync::LazyLock::new(Map::new);
    value.as_object().unwrap_or(&NONE)
}
