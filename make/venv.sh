#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# venv.sh DIRECTORY ARGUMENT...: creates a virtual environment of python3, and runs "pip install ARGUMENT..." in it. It does
# nothing if the version of Python, the arguments and the files that they name are the same as the last time.
set -euo pipefail
directory=${1:?usage: venv.sh DIRECTORY ARGUMENT...}
shift

wanted=$(
        python3 --version
        for argument; do
                if [ -f "$argument" ]; then cat "$argument"; else echo "$argument"; fi
        done
)
[ "$(cat "$directory/installed" 2>/dev/null)" != "$wanted" ] || exit 0

python3 -m venv --clear "$directory"
"$directory/bin/pip" install --quiet --disable-pip-version-check "$@"
echo "$wanted" >"$directory/installed"
