#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# soak.sh [STEP]...: searches for faults for the duration $SOAK, with seeds that no earlier run has used. See tests/runner/README.md.
set -euo pipefail
cd "$(dirname "$0")/../.."
file_timeout=604800
# shellcheck source=tests/runner/steps.bash
. tests/runner/steps.bash

# No machine runs a thousand seeds per second, so a later soak begins after the last seed of this one.
first=${SOAK_FIRST:-$(date +%s%3N)}
[[ $first =~ ^[1-9][0-9]{0,17}$ ]] || { echo 'SOAK_FIRST must be a positive number.' >&2 && exit 2; }

[[ ${SOAK:=2h} =~ ^([1-9][0-9]{0,4})(min|h)$ ]] || { echo 'SOAK must be a duration, such as 90min or 8h.' >&2 && exit 2; }
seconds=$((BASH_REMATCH[1] * 60))
[ "${BASH_REMATCH[2]}" = min ] || seconds=$((seconds * 60))

# The selected searches share that time equally.
n_searches=0
for step in bystanders seeds model fuzz; do
        [[ $# -gt 0 && " $* " != *" $step "* ]] || n_searches=$((n_searches + 1))
done
share=$((seconds / (n_searches ? n_searches : 1)))
fuzzers=(tests/fuzz/fuzz-*.c)
fuzz_seconds=$((share * $(nproc) / ${#fuzzers[@]} + 1))
# A seed of the bystanders has no time limit. It takes about two minutes on two cores.
n_bystanders=$((share * (($(nproc) + 1) / 2) / 120 + 1))

select_steps "\
analyzer              idle   DRMQ_DEEP=1 TESTS=tests/lint/check-tidy.sh lint
first-seeds           idle   check-seeds
bystanders            half   FIRST_SEED=$first N_SEEDS=$n_bystanders check-bystanders
seeds                 cores  FIRST_SEED=$first SOAK_SECONDS=$share check-new-seeds
model                 cores  MODEL=${share}s:$first check-model
fuzz                  cores  FUZZ_SECONDS=$fuzz_seconds fuzz" "$@"

directory=build/soak/$(date +%FT%H%M%S.%3N)
run_steps "$directory"
for step in "${failed[@]}"; do
        echo "$directory/$step.log, of commit $(git describe --always --dirty): make soak STEPS=$step SOAK_FIRST=$first SOAK=$(((share + 59) / 60))min"
done >>build/soak/findings
[ ! -s build/soak/findings ] || { echo 'build/soak/findings lists the failures of all soaks:' && cat build/soak/findings; }
# shellcheck disable=SC2119 # the options are for the release check
summarize_steps
