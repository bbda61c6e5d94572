# SPDX-License-Identifier: Apache-2.0
"""Hooks for schemathesis; see schemathesis.toml."""
import schemathesis


@schemathesis.hook
def before_load_schema(context, document):
    """Applies the rule in the document's description: an optional field of a request may be null."""
    for path in document["paths"].values():
        for operation in path.values():
            if "requestBody" not in operation:
                continue
            schema = operation["requestBody"]["content"].get("application/json", {}).get("schema", {})
            for name, field in schema.get("properties", {}).items():
                if name not in schema.get("required", []) and isinstance(field.get("type"), str):
                    field["type"] = [field["type"], "null"]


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
