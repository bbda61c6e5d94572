#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
. "$(dirname "$0")/tap.bash"

{ tests/bench/publish.py check 2>&1 || echo "publish.py has failed"; } |
        rule "the published tables and the chart are those of tests/bench/results.json"

if [ -n "${DRMQ_LONG-}" ]; then
        { grep -F '| not measured |' docs/performance.md tests/bench/details.md || true; } |
                rule "every published row has been measured"
fi

finish
