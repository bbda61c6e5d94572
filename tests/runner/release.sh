#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# release.sh [STEP]...: runs these checks of a release, or all, except those that this commit has passed. See README.md.
set -euo pipefail
cd "$(dirname "$0")/../.."
trap 'exit 130' INT TERM

# Each row is a step, its pace, and the goals of make whose files share its queue. The paces are:
#   idle   at the lowest priority, beside the steps that follow; for work that has no deadlines
#   cores  one file for each core
#   fill   the same, and more files while the cores are idle
table="\
lint                  idle   lint-interop lint
seeds                 idle   check-seeds
sanitized-seeds       idle   check-seeds
check                 fill   check
bystanders            cores  check-bystanders check-matrix check-model
suites                fill   $(echo check-{crash,cluster,systemd,mirror,cold,package,optimized,kafka,sqs,clients,storage,gateway,security,upgrade})
interop               cores  check-interop
threads               cores  check-threads
sanitized-unit        cores  check-unit check-sim
sanitized-suites      fill   check-gateway check-kafka check-security
sanitized-bystanders  cores  check-bystanders
fuzz                  cores  fuzz"
mapfile -t steps < <(cut -d ' ' -f 1 <<<"$table")

for step; do
        [[ " ${steps[*]} " == *" $step "* ]] || { echo "There is no step \"$step\". The steps are: ${steps[*]}" >&2 && exit 2; }
done

# A pass must mean the same everywhere, so the caller cannot narrow a step or have a file repeated.
unset STEPS TESTS TEST_FLAGS UNITS SEEDS SIM_SEEDS RELEASES BUILD SANITIZE COVERAGE PROFILE DRMQ_INSTALL DRMQ_LONG DEB_BUILD_OPTIONS "${!FUZZ_@}"
cores=$(nproc)
export MAKEFLAGS=-j$cores DEVELOPER=1 CRASH_LOG=1 DRMQ_FILE_TIMEOUT=21600 DRMQ_MAY_SKIP='no SSE4\.2|nobody may not run the tools'

commit=$(git rev-parse HEAD)
is_unchanged() { [ "$(git rev-parse HEAD && git status --porcelain --untracked-files=normal || echo unknown)" = "$commit" ]; }

records=$PWD/build/check-release/$commit
if ! is_unchanged; then
        echo 'The tree has uncommitted changes, so no earlier result counts, and no pass is recorded.'
        records=$PWD/build/check-release/uncommitted
        rm -rf "$records"
fi
mkdir -p "$records"

# prepare STEP GOAL...: builds what the goals need, and writes their files to the step's queue.
prepare() {
        local goal

        : >"$records/$1.queue"
        for goal in "${@:2}"; do
                make "$goal" "${variables[@]}" "TEST_FLAGS=--enqueue=$records/$1.queue" </dev/null || return
        done
}

# conclude STEP STATUS: records the step's result. Fails if the tree has changed, because no further result would count.
conclude() {
        if [[ $records != */uncommitted ]] && ! is_unchanged; then
                failed+=("$1, because the tree has changed meanwhile")
                rm -f "$records/$1.tsv"
                return 1
        fi
        if [ "$2" = 0 ]; then touch "$records/$1.passed"; else failed+=("$1"); fi
}

failed=()
declare -A background=()
trap '[ "${#background[@]}" = 0 ] || kill "${background[@]}" 2>/dev/null' EXIT
for step in "${steps[@]}"; do
        [[ $# == 0 || " $* " == *" $step "* ]] || continue
        if [ -e "$records/$step.passed" ]; then
                echo "==== $step has passed before"
                continue
        fi
        printf '\n==== %s (at %d s)\n' "$step" "$SECONDS"
        read -ra words < <(grep "^$step " <<<"$table")
        # DRMQ_LONG selects the full volumes and the analyzer's full budget.
        variables=(DRMQ_LONG=1 FUZZ_SECONDS=30)
        [[ $step != sanitized-* ]] || variables=('SANITIZE=address,undefined' 'CFLAGS=-Og -g1' CPPFLAGS= UNIT_CFLAGS=-O0)
        runner=(env "${variables[@]}" tests/runner/run.py --resume --queue "$records/$step.queue" --results "$records/$step.tsv")
        [ "${words[1]}" != fill ] || runner+=(--extra-jobs $((2 * cores)))

        status=0
        if ! prepare "$step" "${words[@]:2}" 2>&1 | tee "$records/$step.log"; then
                status=1
        elif [ "${words[1]}" = idle ]; then
                nice -n 19 "${runner[@]}" </dev/null >>"$records/$step.log" 2>&1 &
                background[$step]=$!
                continue
        else
                "${runner[@]}" </dev/null 2>&1 | tee -a "$records/$step.log" || status=1
        fi
        conclude "$step" "$status" || break
done

for step in "${!background[@]}"; do
        printf '\n==== %s, which runs in the background (at %d s)\n' "$step" "$SECONDS"
        status=0
        wait "${background[$step]}" || status=1
        unset "background[$step]"
        cat "$records/$step.log"
        conclude "$step" "$status" || true
done

printf '\n==== Summary (%s has the log and the results of each step)\n' "${records#"$PWD"/}"
missing=()
# The same file runs in several steps, so its row gets the name of the step. The runner skips the first line.
echo >"$records/totals"
for step in "${steps[@]}"; do
        [ -e "$records/$step.passed" ] || missing+=("$step")
        [ ! -e "$records/$step.tsv" ] || sed "1d; s/^/$step: /" "$records/$step.tsv" >>"$records/totals"
done
status=0
summary=$(tests/runner/run.py --results "$records/totals" --summary "${failed[@]}") || status=1

if [ "${#missing[@]}" -gt 0 ]; then
        echo "These steps have not passed: ${missing[*]}"
elif [ "$status" = 0 ] && is_unchanged && [[ $records != */uncommitted ]]; then
        tail -n 1 <<<"$summary" >"$records/passed"
        echo "Commit $commit has passed every step."
else
        echo 'No pass is recorded.'
fi
echo "$summary"
exit "$status"
