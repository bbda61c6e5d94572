#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# margins.sh [SEEDS [BUG...]]: for each planted bug of sim.bats, prints how many of the first SEEDS (20) runs of its
# focus find it, the CPU seconds of those runs, and the other checkers that objected. drmq-sim must be on the PATH.
set -euo pipefail

seeds=${1:-20}
bugs=" ${*:2} "
TIMEFORMAT=%U

sed -En 's/^ +([A-Z_]+=[^ ]+ )?found //p' "$(dirname "$0")/sim.bats" | while read -r bug focus checkers; do
        [[ $bugs == '  ' || $bugs == *" $bug "* ]] || continue
        said=$({ time for ((seed = 1; seed <= seeds; seed++)); do
                drmq-sim --seed "$seed" --focus "$focus" --plant "$bug" --quiet 2>/dev/null || :
        done; } 2>&1)
        awk -v bug="$bug" -v focus="$focus" -v seeds="$seeds" -v checkers=" $checkers " '
                $1 == "FAILED" { sub(":", "", $3); if (index(checkers, " " $3 " ")) n++; else others = others " " $3 }
                END { printf "%-20s %-14s %3d of %d %6.1f s %s\n", bug, focus, n, seeds, $0, others }' <<<"$said"
done
