#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0

load clients

@test "the installed wheel passes its tests" {
        install_python "$built"/drmq-*.whl
        cp -r "$root/clients/python/tests" "$app"
        cd "$app"
        timeout 300 "$python" -m pytest -q --tb=short tests 3>&-
}

@test "ruff and mypy find nothing" {
        cd "$root/clients/python"
        "$built/venv/bin/ruff" check --no-cache
        PYTHONPATH='' "$python" -m mypy --cache-dir "$built/mypy" drmq tests
}
