#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# release.sh [STEP]...: runs these checks of a release, or all, except files that have passed with the same inputs. See README.md.
set -euo pipefail
cd "$(dirname "$0")/../.."
file_timeout=10800
# shellcheck source=tests/runner/steps.bash
. tests/runner/steps.bash

# The cheap steps come first, beside three that leave most of the CPU time to them.
select_steps "\
threads               cores  CPPFLAGS= check-threads
fuzz                  cores  FUZZ_SECONDS=5 fuzz
lint                  idle   DRMQ_LONG=1 lint-interop lint
simulator             idle   DRMQ_LONG=1 check-sim
sanitized-simulator   idle   check-seeds check-sim
model                 cores  MODEL=2min check-model check-matrix
sanitized-unit        cores  check-unit
interop               cores  check-interop
containers            cores  check-containers
ports                 cores  PORT_TESTS=base/test-crc32c check-ports
sanitized-suites      fill   check-gateway check-kafka check-security
sanitized-bystanders  half   check-bystanders
suites                fill   DRMQ_LONG=1 $(echo check-{crash,storage,volumes,cluster,systemd,clients,mirror,cold,package,optimized,sqs,upgrade,tools,runner})" "$@"

commit=$(git rev-parse HEAD)
is_unchanged() { [ "$(git rev-parse HEAD && git status --porcelain --untracked-files=normal || echo unknown)" = "$commit" ]; }
obstacle=
is_unchanged || obstacle='the tree has uncommitted changes'
required=(--require=release)
[ "${#steps[@]}" = "${#rows[@]}" ] || obstacle='only some steps were selected' required=()

run_steps build/check-release reuse

[ -n "$obstacle" ] || is_unchanged || failed+=('all, because the tree has changed meanwhile')
status=0
summary=$(summarize_steps "${required[@]}") || status=1
if [ "$status" != 0 ]; then
        ! is_unchanged || rm -rf "${records:?}/$commit"
        echo 'No pass is recorded.'
elif [ -n "$obstacle" ]; then
        echo "No pass is recorded, because $obstacle."
else
        install -D -m 644 -t "$records/$commit" "$records"/{times,totals}
        tail -n 1 <<<"$summary" >"$records/$commit/passed"
        echo "Commit $commit has passed every step."
fi
echo "$summary"
exit "$status"
