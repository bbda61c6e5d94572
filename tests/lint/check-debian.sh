#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
. "$(dirname "$0")/tap.bash"
need shellcheck

{ debian/check-sources.sh 2>&1 || true; } | rule "debian/ has the version and the symbols of the sources"
awk '/^ -- / { exit } length > 80 { print FILENAME ":" FNR }' debian/changelog |
        rule "no line of the newest changelog entry is longer than the 80 characters that lintian allows"
{ shellcheck --format=gcc debian/*.preinst debian/*.postinst debian/*.prerm debian/*.postrm || true; } | rule "shellcheck finds nothing in maintainer scripts"

finish
