#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
. "$(dirname "$0")/tap.bash"

{ tests/bench/publish.py check 2>&1 || echo "publish.py has failed"; } |
        rule "the published tables and the chart are those of tests/bench/results.json"

# Between releases, the figures may be those of the previous one.
if [ -n "${DRMQ_LONG-}" ]; then
        measured=$(jq -r '[.runs[].version] | unique | join(" and ")' tests/bench/results.json)
        { grep -qFx "VERSION := $measured" Makefile || echo "They are those of $measured. Run: make bench-publish"; } |
                rule "the published figures are those of this version"
        { grep -F '| not measured |' docs/performance.md || true; } | rule "every published row has been measured"
fi

finish
