#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# soak.sh [STEP]...: searches for faults with seeds that no earlier run has used. See tests/runner/README.md.
set -euo pipefail
cd "$(dirname "$0")/../.."
file_timeout=604800
# shellcheck source=tests/runner/steps.bash
. tests/runner/steps.bash

# No machine runs a thousand seeds per second, so a later soak begins after the last seed of this one.
first=${SOAK_FIRST:-$(date +%s%3N)}
[[ $first =~ ^[1-9][0-9]{0,17}$ ]] || { echo 'SOAK_FIRST must be a positive number.' >&2 && exit 2; }

select_steps "\
analyzer              idle   DRMQ_DEEP=1 TESTS=tests/lint/check-tidy.sh lint
first-seeds           idle   check-seeds
bystanders            half   FIRST_SEED=$first check-bystanders
seeds                 cores  FIRST_SEED=$first SOAK=${SOAK:-30min} check-new-seeds
model                 cores  MODEL=${SOAK:-30min}:$first check-model
fuzz                  cores  FUZZ_SECONDS=${FUZZ_SECONDS:-60} fuzz" "$@"

directory=build/soak/$(date +%FT%H%M%S.%3N)
run_steps "$directory"
for step in "${failed[@]}"; do
        echo "$directory/$step.log, of commit $(git describe --always --dirty): make soak STEPS=$step SOAK_FIRST=$first"
done >>build/soak/findings
[ ! -s build/soak/findings ] || { echo 'build/soak/findings lists the failures of all soaks:' && cat build/soak/findings; }
summarize_steps
