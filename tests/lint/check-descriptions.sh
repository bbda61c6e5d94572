#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# The generated reference is current, and each name in it has a description. CONTRIBUTING.md says how to write one.
. "$(dirname "$0")/tap.bash"
need node

undescribed() { make/reference.py "$1" 2>&1 || echo "make/reference.py $1 failed"; }

undescribed python | rule "each public name of the Python package has a description"
undescribed node | rule "each public name of the Node package has a description"
undescribed commands | rule "each option of drmq-tasks and drmq-tasks-node has a description"
{ make/reference.py --check 2>&1 || echo "make/reference.py --check failed"; } | rule "the pages in docs/reference are current"

finish
