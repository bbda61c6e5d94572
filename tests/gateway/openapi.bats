#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The OpenAPI document and the router.

load gateway

setup_file() { start_drmqd && start_gateway; }
teardown_file() { stop_gateway && stop_drmqd; }

@test "the document and the route table list the same operations" {
        http GET /openapi.json
        replies 200 '.openapi == "3.1.0" and (.info.version | length) > 0'
        diff <(drmq-gateway --list-routes | sort) \
                <(jq -r '.paths | to_entries[] | .key as $path | .value | keys[] | select(. != "parameters") |
                        "\(ascii_upcase) \($path)"' "$reply" | sort)
}

@test "references resolve, operation ids are unique, and path parameters are declared" {
        http GET /openapi.json
        # shellcheck disable=SC2016 # jq variables
        run -0 jq -r '. as $doc | def resolve: if .["$ref"] then .["$ref"] as $r | $doc | getpath($r | split("/")[1:]) else . end;
                (.. | objects | select(.["$ref"] and resolve == null) | "unresolved: \(.["$ref"])"),
                ([.paths[][] | objects | .operationId] | group_by(.)[] | select(length > 1 or .[0] == null) | "operationId: \(.[0])"),
                (.paths | to_entries[] | .key as $path | .value as $item | $item[] | objects |
                        select(([($item.parameters // []) + (.parameters // []) | .[] | resolve | select(.in == "path").name] | sort) !=
                                ([$path | scan("{([^}]*)}")[0]] | sort)) | "path parameters: \($path)")' "$reply"
        prints ''
}

@test "unknown paths, wrong methods and invalid names are problems" {
        http POST /no/such/route
        problem 404 'no route'
        http DELETE /openapi.json
        problem 405
        [ "$(header Allow)" = 'GET, HEAD' ]
        http DELETE '/topics/a%20%ff'
        problem 400 'not a valid topic name'
        http DELETE /topics/missing
        problem 404

        drmqctl topics create kept
        http DELETE '/topics/kept%00x'
        problem 400
        http DELETE /topics/kept
        replies 204
}
