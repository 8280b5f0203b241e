"""Checks recorded calls against GitHub's description of its API. Arguments: DESCRIPTION CALLS

A request must have a described path, only described parameters, and a valid body. An answer must have a described
status, and only described fields with valid values. It may leave fields out: the mock sends those that Troupe reads.
"""

import importlib
import json
import re
import sys
from collections import Counter
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl

# The type checker runs without this package.
jsonschema = importlib.import_module("jsonschema_rs")

DESCRIPTION = json.loads(Path(sys.argv[1]).read_text())
# GitHub has this permission, but its description leaves it out.
DESCRIPTION["components"]["schemas"]["app-permissions"]["properties"]["actions_variables"] = {"enum": ["read", "write"]}
PATTERNS = {template: re.compile(re.sub(r"{[^}]+}", "[^/]+", template)) for template in DESCRIPTION["paths"]}
# Any call can get these, although most operations do not list them.
COMMON_STATUSES = {304, 401, 403, 404}


def resolve(part: Any) -> Any:
    while isinstance(part, dict) and "$ref" in part:
        _, section, kind, name = part["$ref"].split("/")
        part = DESCRIPTION[section][kind][name]
    return part


def convert(schema: Any, is_answer: bool, is_part: bool = False) -> Any:
    """Turns a schema of OpenAPI 3.0 into JSON Schema that refuses unknown fields."""
    schema = resolve(schema)
    result = {name: schema[name] for name in ("type", "enum", "maxLength", "maxItems", "minimum") if name in schema}
    if "properties" in schema:
        result["properties"] = {name: convert(one, is_answer) for name, one in schema["properties"].items()}
        is_open = is_part or "type" not in schema or schema.get("additionalProperties") or not schema["properties"]
        result["additionalProperties"] = bool(is_open)
    if "required" in schema and not is_answer:
        result["required"] = schema["required"]
    if "items" in schema:
        result["items"] = convert(schema["items"], is_answer)
    if choices := schema.get("oneOf", []) + schema.get("anyOf", []):
        result["anyOf"] = [convert(one, is_answer) for one in choices]
    if "allOf" in schema:
        result["allOf"] = [convert(one, is_answer, is_part=True) for one in schema["allOf"]]
    return {"anyOf": [result, {"type": "null"}]} if schema.get("nullable") else result


@cache
def find_template(method: str, path: str) -> str | None:
    """Returns the described path that fits with the fewest variables."""
    described = (template for template, operations in DESCRIPTION["paths"].items() if method in operations)
    fitting = [template for template in described if PATTERNS[template].fullmatch(path)]
    return min(fitting, key=lambda template: template.count("{"), default=None)


@cache
def validator(method: str, template: str, status: int | None) -> Any:
    """Returns the validator of an answer, or of the request without a status."""
    operation = DESCRIPTION["paths"][template][method]
    message = resolve(operation.get("requestBody", {}) if status is None else operation["responses"][str(status)])
    schema = message.get("content", {}).get("application/json", {}).get("schema", {"enum": [None, {}]})
    return jsonschema.Draft7Validator(convert(schema, status is not None))


def find_faults(call: dict[str, Any]) -> Iterator[str]:
    method, (path, _, query) = call["method"].lower(), call["target"].partition("?")
    template = find_template(method, path)
    if template is None:
        yield f"{method} {re.sub('[0-9]+', 'N', path)}: not described"
        return
    operation, name = DESCRIPTION["paths"][template][method], f"{method} {template}"
    parameters = {resolve(one)["name"] for one in operation.get("parameters", [])}
    yield from (f"{name}: unknown parameter {key}" for key, _ in parse_qsl(query) if key not in parameters)
    # Troupe tries a token with a status that GitHub must refuse.
    if call["code"] != 422:
        yield from (f"{name}: request: {one.message}" for one in validator(method, template, None).iter_errors(call["body"]))
    if call["code"] in COMMON_STATUSES or call["code"] == 422:
        return
    if str(call["code"]) not in operation["responses"]:
        yield f"{name}: unknown status {call['code']}"
        return
    for error in validator(method, template, call["code"]).iter_errors(call["answer"]):
        yield f"{name}: answer at {error.instance_path}: {error.message}"


def main() -> int:
    calls = [json.loads(line) for line in Path(sys.argv[2]).read_text().splitlines()]
    faults = Counter(fault for call in calls for fault in find_faults(call))
    for fault, count in faults.most_common(50):
        print(f"{count:6} {fault[:300]}")
    operations = {(call["method"], find_template(call["method"].lower(), call["target"].partition("?")[0])) for call in calls}
    print(f"{len(calls)} calls of {len(operations)} operations; {faults.total()} faults")
    return 1 if faults or not calls else 0


sys.exit(main())
