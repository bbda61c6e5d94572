#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Prints the commit of the latest release, from RELEASES in the Makefile of the current directory.
set -euo pipefail

awk '$1 == "RELEASES" && NF > 2 { print $NF }' Makefile | grep . || {
        echo 'RELEASES in the Makefile is empty. Set it to the commit of the latest release.' >&2
        exit 1
}
