# SPDX-License-Identifier: Apache-2.0
#
# The rules of check-openapi.sh. Each takes the OpenAPI document, and prints the places that break it.

def types: [.type // empty] | flatten;
def alternatives: (.oneOf // .anyOf // [])[];

# The input is {at, schema}. This yields it and each schema within it, without following references.
def within:
        ., (.at as $at | .schema |
                ((.properties // {} | to_entries[] | {at: "\($at).\(.key)", schema: .value}),
                 ((.items, .additionalProperties | objects), .allOf[]?, alternatives | {at: $at, schema: .})) | within);

def operations: .paths[][] | objects;
def named: .components.schemas | to_entries[] | {at: .key, schema: .value};
def bodies($at): .content[]?.schema // empty | {at: $at, schema: .};
def requests: operations | .operationId as $at | .requestBody | bodies($at);
def responses:
        (operations | .operationId as $at | .responses[] | bodies($at)),
        (.components.responses | to_entries[] | .key as $at | .value | bodies($at));
def parameters: (.paths[] | (., .[] | objects).parameters[]?), .components.parameters[] | select(.schema) | {at: .name, schema};
def schemas: named, requests, responses, parameters | within;

def resolve($document): if .["$ref"] then $document.components.schemas[.["$ref"] | split("/")[-1]] else . end;

# Each schema that @roots lead to, also through references.
def reached(roots):
        . as $document | [roots | within] |
        until(([.[].schema["$ref"] // empty | split("/")[-1]] - [.[].at]) == [];
                ([.[].schema["$ref"] // empty | split("/")[-1]] - [.[].at] | unique) as $names |
                . + [$names[] | {at: ., schema: $document.components.schemas[.]} | within]) | .[];

# For a type T, Go's client declares NewT, NullableT and MappedT.
def reserved_names:
        (named.at, (schemas.schema | select(.properties or .allOf).title // empty)) |
        select(test("^(New|Nullable|Mapped)[A-Z]|^(A[Pp][Ii]|Default|Server)[A-Z]|^(BasicAuth|Boolean|Call|Class|Configuration|Double|Error|" +
                "Exception|File|Gson|Integer|JSON|List|Long|Map|Object|Objects|Pair|Set|String|Type)$"));

def narrow_numbers:
        schemas |
        select(.schema | types - ["integer", "number"] != types and ((types - ["null"] | length) > 1 or (.format | IN("int64", "double") | not))).at;

def closed_responses: reached(responses) | select(.schema | (.properties or .allOf) and .additionalProperties != true).at;

def request_defaults: reached(requests) | select(.schema | has("default")).at;

def eager_lists:
        . as $document | reached(requests) | .at as $at | .schema | (.required // []) as $required | .properties // {} | to_entries[] |
        select((.key | IN($required[]) | not) and (.value | resolve($document) | types == ["array"])) | "\($at).\(.key)";

# Go's client takes each branch that can decode a value, except one that leaves an empty object.
def unmatched_branches:
        . as $document | def required: resolve($document) | (.required // [])[], (.allOf[]? | required);
        reached(responses) | select([.schema | alternatives | resolve($document) | select(types - ["object", "null"] == [] and types != ["null"]) | [required]] |
                . as $objects | any(keys[]; . as $i | $objects[$i] == [] or any($objects | del(.[$i])[]; $objects[$i] - . == []))).at;

def untyped_items: schemas | select(.schema | any(types[]; . == "array") and (.items | not)).at;

# In Go, the field x also gets the methods GetX, GetXOk, HasX and SetX. HasX exists only if x is optional.
def colliding_fields:
        . as $document | def parts: resolve($document) | ., (.allOf[]? | parts);
        schemas | .at as $at | [.schema | parts] | [.[].required[]?] as $required | [.[].properties // {} | keys[]] | unique |
        ["additionalproperties", "tomap",
         (.[] | ., "get\(.)", "get\(.)ok", "set\(.)", (select(IN($required[]) | not) | "has\(.)") | ascii_downcase | gsub("[^a-z0-9]"; ""))] |
        group_by(.)[] | select(length > 1) | "\($at): \(.[0])";

def untyped_bodies: operations | select(.requestBody and ([.requestBody.content[]][0].schema | not)).operationId;
