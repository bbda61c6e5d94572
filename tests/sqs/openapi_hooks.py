# SPDX-License-Identifier: Apache-2.0
"""Hooks for schemathesis; see schemathesis.toml."""
import schemathesis


def allow_null(document, schema):
    if "$ref" in schema:
        schema = document["components"]["schemas"][schema["$ref"].rpartition("/")[2]]
    for part in schema.get("allOf", []) + schema.get("oneOf", []):
        allow_null(document, part)
    fields = schema.get("properties", {})
    for name in sorted(fields.keys() - schema.get("required", [])):
        if isinstance(fields[name].get("type"), str) and "enum" not in fields[name]:
            fields[name]["type"] = [fields[name]["type"], "null"]
        elif "null" not in fields[name].get("type", []):
            fields[name] = {"anyOf": [fields[name], {"type": "null"}]}


@schemathesis.hook
def before_load_schema(context, document):
    """Applies the rule in the document's description: an optional field of a request may be null."""
    headers = document["components"]["schemas"]["Headers"]  # only generators must not see its alternatives
    headers["oneOf"] = headers.pop("x-oneOf")
    for path in document["paths"].values():
        for operation in path.values():
            if "requestBody" not in operation:
                continue
            schema = operation["requestBody"]["content"].get("application/json", {}).get("schema", {})
            allow_null(document, schema)


@schemathesis.hook
def before_call(context, case, kwargs):
    """Keeps requests from waiting for messages."""
    if isinstance(case.query, dict):
        for name in ("wait", "wait_ms"):
            if str(case.query.get(name))[:1].isdigit():
                case.query[name] = "0"
    if isinstance(case.body, dict):
        for name in ("wait", "wait_ms"):
            value = case.body.get(name)
            if type(value) in (int, float) and 0 < value <= 60_000 or isinstance(value, str) and value[:1].isdigit():
                case.body[name] = type(value)(0)
