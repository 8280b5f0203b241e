//! Generates the page of API operations from `docs/openapi.json`, which another test compares with a node's.

use api::Code;
use serde_json::Value;

use super::assert_page_is_current;
use crate::openapi_support::{Description, Operation};

const HEADER: &str = "# API operations

<!-- Generated from the OpenAPI description. Do not edit: TROUPE_GOLDEN=write cargo nextest run -p node manual:: -->

This page lists every request and [error code](#error-codes). [HTTP API](api.md) has an example and
the rules for clients. [The OpenAPI description](../openapi.json) has the full schemas.
";

/// Returns a string of the description, or nothing if it is left out.
fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn table_row(cells: &[&str]) -> String {
    let cells = Vec::from_iter(cells.iter().map(|cell| cell.replace('\n', " ").replace('|', "\\|")));
    format!("| {} |\n", cells.join(" | "))
}

fn required_access(operation: &Operation) -> String {
    match operation.right() {
        Some(right) => format!("Needs the right `{right}`."),
        None if operation.about["security"][0].is_null() => "Needs no token.".to_owned(),
        None => "Needs a signature.".to_owned(),
    }
}

/// Returns a row for each parameter, and for each field of a JSON body.
fn input_rows(operation: &Operation, body: &Value) -> String {
    let mut rows = String::new();
    for parameter in &operation.parameters {
        let name = format!("`{}`", text(&parameter["name"]));
        rows += &table_row(&[&name, text(&parameter["in"]), text(&parameter["description"])]);
    }
    for (name, field) in body["properties"].as_object().into_iter().flatten() {
        rows += &table_row(&[&format!("`{name}`"), "body", text(&field["description"])]);
    }
    rows
}

fn operation_section(description: &Description, operation: &Operation) -> String {
    let about = &operation.about;
    let body = description.resolve(&about["requestBody"]["content"]["application/json"]["schema"]);
    let mut section = format!("\n### `{}`\n\n", operation.name());
    section += &format!("{}. {}\n", text(&about["summary"]), required_access(operation));
    if let Some(details) = about["description"].as_str() {
        section += &format!("\n{details}\n");
    }
    if let Some(details) = body["description"].as_str() {
        section += &format!("\n**Body:** {details}\n");
    }
    let inputs = input_rows(operation, body);
    if !inputs.is_empty() {
        section += &format!("\n| name | in | meaning |\n|---|---|---|\n{inputs}");
    }
    section.push('\n');
    for (status, answer) in about["responses"].as_object().unwrap() {
        if status.starts_with('2') {
            section += &format!("- **{status}:** {}\n", text(&description.resolve(answer)["description"]));
        }
    }
    section
}

fn error_section(description: &Description) -> String {
    let mut section = "\n## Error codes\n\n| code | status | meaning |\n|---|---|---|\n".to_owned();
    for variant in description.document["components"]["schemas"]["Code"]["oneOf"].as_array().unwrap() {
        let code: Code = serde_json::from_value(variant["const"].clone()).unwrap();
        let name = format!("`{}`", code.name());
        section += &table_row(&[&name, code.status().as_str(), text(&variant["description"])]);
    }
    section
}

#[test]
fn page_of_operations_is_current() {
    let description =
        Description::new(serde_json::from_str(include_str!("../../../docs/openapi.json")).unwrap());
    let operations = description.operations();
    let mut page = HEADER.to_owned();
    for tag in description.document["tags"].as_array().unwrap() {
        let (initial, rest) = text(&tag["name"]).split_at(1);
        page += &format!("\n## {}{rest}\n\n{}\n", initial.to_uppercase(), text(&tag["description"]));
        for operation in operations.iter().filter(|operation| operation.about["tags"][0] == tag["name"]) {
            page += &operation_section(&description, operation);
        }
    }
    page += &error_section(&description);
    assert_page_is_current("docs/reference/api-operations.md", &page);
}
