#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
. "$(dirname "$0")/tap.bash"
flake8=build/venv/lint/bin/flake8
need $flake8

mapfile -t scripts < <(files '*.py')

# ruff formats the library, and puts a blank before the colon of some slices.
options=(--max-line-length 120 --per-file-ignores 'clients/python/*:E203')
{ [ ${#scripts[@]} -eq 0 ] || $flake8 "${options[@]}" "${scripts[@]}" || true; } | rule "flake8 finds nothing"

# The pattern is written so that this file does not match it.
debian_python='/usr/bin/[p]ython3'
found() { files | xargs -r -d '\n' grep -lI "$debian_python" -- | grep -vx debian/changelog | sort; }
listed() { awk '/^[a-z]/ && NF > 1 { print "tests/" $1 }' tests/lint/debian-python.txt | sort; }

comm -23 <(found) <(listed) | rule "only the files in debian-python.txt run Debian's Python; all others use python3"
comm -13 <(found) <(listed) | rule "debian-python.txt lists no other file"

# A folder of the library can import itself and the folders before it. The modules at the top can import all of them.
lower=none
for folder in _base _jobs _worker _outbox; do
        files "clients/python/drmq/$folder/*.py" | xargs -r grep -HnE '^ *(lazy )?(from|import) (\.\.|drmq\b)' |
                grep -vE "from \.\.($lower)[. ]" || true
        lower+="|$folder"
done | rule "the imports of the Python library point only downwards"

finish
