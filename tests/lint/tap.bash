# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# What the lint scripts share. Each script holds rules of the house and prints TAP: a rule is kept when nothing was found.

set -eu
shopt -s lastpipe
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

n_rules=0
n_broken=0

# A command that fails inside a pipeline, for example on a file that has moved, finds nothing. finish() reports its error.
errors=$(mktemp)
exec 2> >(exec tee "$errors" >&2)
errors_pid=$!

# A tool that is missing must not look like a rule that is kept.
need() {
        command -v "$1" >/dev/null || {
                echo "Bail out! $1 is missing"
                exit 1
        }
}

# What was found against the rule comes on standard input, a line each.
rule() {
        local name=$1 found

        found=$(cat)
        n_rules=$((n_rules + 1))
        if [ -z "$found" ]; then
                echo "ok $n_rules - $name"
                return
        fi
        echo "# ${found//$'\n'/$'\n'# }"
        echo "not ok $n_rules - $name"
        n_broken=$((n_broken + 1))
}

# What git knows and what is new; not what git ignores. Works in an unpacked archive too.
files() {
        if git rev-parse --git-dir >/dev/null 2>&1; then
                git ls-files --cached --others --exclude-standard -- "$@" | while read -r file; do
                        [ ! -f "$file" ] || echo "$file"
                done
        else
                local pattern
                for pattern in "$@"; do
                        find . -path ./build -prune -o -type f -path "./${pattern#./}" -print | sed 's|^\./||'
                done
        fi
}

# changed_files SETTINGS PATTERN...: those files that have changed since the last release, for a slow check. It prints all of them
# in the release check and the soak, if the file SETTINGS has changed, or if the tree lacks that commit. SETTINGS may be empty.
changed_files() {
        local release

        release=$(tests/runner/latest-release.sh) || return
        if [ -z "${DRMQ_LONG-}${DRMQ_DEEP-}" ] && git cat-file -e "$release" 2>/dev/null && { [ -z "$1" ] || git diff --quiet "$release" -- "$1"; }; then
                files "${@:2}" | grep -xFf <(git diff --name-only --no-renames "$release" && git ls-files --others --exclude-standard) || true
        else
                files "${@:2}"
        fi
}

finish() {
        exec 2>&1
        wait "$errors_pid"
        grep -E "No such file|not found|Can't open|syntax error|Traceback|^RELEASES|^(sed|awk): " "$errors" | rule "every check could run"
        rm "$errors"
        echo "1..$n_rules"
        [ "$n_broken" -eq 0 ]
}
