#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Rules for every schema of the OpenAPI document. openapi-generator's Go or Java client fails on a schema that breaks one.
# tests/gateway/generated.bats runs these clients, but cannot reach every field.
. "$(dirname "$0")/tap.bash"

need jq
document=$("${DRMQ_BUILD:-build}/bin/drmq-gateway" --openapi)
broken() { jq -r -L tests/lint "include \"openapi\"; $1" <<<"$document" || echo 'jq failed'; }

broken reserved_names | rule "no schema has the name of a constructor, or of a type of Go's or Java's client"
broken narrow_numbers | rule "each number has 64 bits"
broken closed_responses | rule "each response may get further fields"
broken request_defaults | rule "no field of a request has a default, which clients would always send; describe it instead"
broken eager_lists | rule "each optional list of a request may be null; otherwise Java's client sends it empty"
broken unmatched_branches | rule "each object among a response's alternatives has a required field that tells it from the others"
broken untyped_items | rule "each array has items"
broken colliding_fields | rule "no two fields get the same name in Go or Java"
broken untyped_bodies | rule "each request body has a schema"

finish
