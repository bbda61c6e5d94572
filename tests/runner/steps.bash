# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# Runs a table of steps, for the release check and the soak. Each row is a step, its pace, and the goals and variables
# of make whose files share its queue. A step whose name begins with "sanitized" uses the sanitizers. The paces are:
#   idle   at the lowest priority, beside the steps that follow; for work that has no deadlines
#   half   one file for every two cores
#   cores  one file for each core
#   fill   the same, and more files while the cores are idle, with deadlines that are twice as long

trap 'exit 130' INT TERM
steps=() failed=()
declare -A rows=() background=()
trap '[ "${#background[@]}" = 0 ] || kill "${background[@]}" 2>/dev/null' EXIT

# select_steps TABLE [STEP]...: selects these steps, or all.
select_steps() {
        local step row all=()

        while read -r step row; do
                rows[$step]=$row
                all+=("$step")
                [[ $# -gt 1 && " ${*:2} " != *" $step "* ]] || steps+=("$step")
        done <<<"$1"
        for step in "${@:2}"; do
                [ -n "${rows[$step]-}" ] || { echo "There is no step \"$step\". The steps are: ${all[*]}" >&2 && exit 2; }
        done
}

# read_row STEP: sets pace, goals and variables.
read_row() {
        local words word

        read -ra words <<<"${rows[$1]}"
        pace=${words[0]} goals=() variables=()
        [[ $1 != sanitized* ]] || variables=("${sanitize[@]}")
        for word in "${words[@]:1}"; do
                if [[ $word == *=* ]]; then variables+=("$word"); else goals+=("$word"); fi
        done
}

# Builds and downloads everything that the steps need, and writes the files of each to its queue.
build_steps() {
        local step goal

        tests/lib/promtool.sh --fetch || return
        for step in "${steps[@]}"; do
                printf -- '---- for %s (at %d s)\n' "$step" "$SECONDS"
                read_row "$step"
                : >"$records/$step.queue"
                for goal in "${goals[@]}"; do
                        make --no-print-directory "$goal" "${variables[@]}" "TEST_FLAGS=--enqueue=$records/$step.queue" || return
                done
        done
}

# run_steps DIRECTORY [reuse]: runs the selected steps, and leaves their logs, results and times in the directory.
run_steps() {
        local step runner began=$SECONDS factor=${DRMQ_TIME_FACTOR:-1}

        records=$PWD/$1
        mkdir -p "$records"
        exec </dev/null 8>build/steps.lock
        flock -n 8 || { echo 'A release check or a soak is already running in this tree.' >&2 && exit 1; }

        # A pass must mean the same everywhere, so the caller cannot narrow a step or have a file repeated.
        unset STEPS TESTS TEST_FLAGS SEEDS SIM_SEEDS RELEASES BUILD SANITIZE COVERAGE PROFILE MODEL FIRST_SEED N_SEEDS DEB_BUILD_OPTIONS \
                BIRTHS CUTS FILLS KILLS ROUNDS MAKEOVERRIDES "${!FUZZ_@}" "${!DRMQ_@}"
        make/deps.sh build check deb ci
        # shellcheck source=tests/runner/settings.bash
        . tests/runner/settings.bash
        export DRMQ_TIME_FACTOR=$factor DRMQ_FILE_TIMEOUT=${file_timeout:?}

        echo '==== build'
        if ! build_steps 2>&1 8>&- | tee "$records/build.log" | sed -uE '/^  [A-Z]+ +build\//d'; then
                echo "The build has failed, so no test has run. Its log is $1/build.log." >&2
                exit 1
        fi
        printf 'step\tseconds\tcpu_seconds\tfiles_run\tfiles_reused\nbuild\t%d\n' $((SECONDS - began)) >"$records/times"

        for step in "${steps[@]}"; do
                read_row "$step"
                rm -f "$records/$step.failures"
                runner=(env "${variables[@]}" tests/runner/run.py --queue "$records/$step.queue" --results "$records/$step.tsv"
                        --times "$records/times" ${2:+--passes "$records/passes/$step"})
                [ "$pace" != fill ] || runner=(env DRMQ_TIME_FACTOR=$((2 * factor)) "${runner[@]}" --extra-jobs $((2 * cores)))
                [ "$pace" != half ] || runner+=(--jobs $(((cores + 1) / 2)))
                if [ "$pace" = idle ]; then
                        nice -n 19 "${runner[@]}" 8>&- > >(tee "$records/$step.log" | sed -un "s/^FAIL /&in the step $step: /p") 2>&1 &
                        background[$step]=$!
                else
                        printf '\n==== %s (at %d s)\n' "$step" "$SECONDS"
                        "${runner[@]}" 2>&1 8>&- | tee "$records/$step.log" || failed+=("$step")
                fi
        done
        for step in "${!background[@]}"; do
                printf '\n==== %s, which runs in the background (at %d s)\n' "$step" "$SECONDS"
                wait "${background[$step]}" || failed+=("$step")
                unset "background[$step]"
                cat "$records/$step.log"
        done

        printf '\n==== Summary (%s has the log and the results of each step)\n' "$1"
        printf 'all\t%d\n' "$SECONDS" >>"$records/times"
        expand -t 24,34,48,60 "$records/times"
}

# summarize_steps [OPTION OF run.py]...: prints the failures and the totals. Fails if a step has failed.
summarize_steps() {
        local step

        # The same file runs in several steps, so its row gets the name of the step. The runner skips the first line.
        echo >"$records/totals"
        for step in "${steps[@]}"; do
                [ ! -e "$records/$step.tsv" ] || sed "1d; s/^/$step: /" "$records/$step.tsv" >>"$records/totals"
        done
        tests/runner/run.py --results "$records/totals" "$@" --summary "${failed[@]}"
}
