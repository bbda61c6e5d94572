#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Checks, before anything is compiled, that debian/ agrees with the sources on the version and on the exported symbols.
set -euo pipefail
cd "$(dirname "$0")/.."
export LC_ALL=C

version=$(sed -n 's/^VERSION := //p' Makefile)
packaged=$(sed -n '1s/^drmq (\([^)]*\)).*/\1/p' debian/changelog)
status=0

# A local rebuild may add a suffix, as in 1.0+local1.
if [ "${packaged%%[+~]*}" != "$version" ]; then
        echo "debian/changelog has version $packaged, but the Makefile has $version. Add an entry for $version." >&2
        status=1
fi

exported=$(awk '/^LIBDRMQ_/ { node = $1; print node "@" node } $1 ~ /^drmq_/ { sub(/;/, ""); print $1 "@" node }' lib/libdrmq.sym | sort)
listed=$(awk '/^ / { print $1 }' debian/libdrmq0.symbols | sort)

added=$(comm -23 <(echo "$exported") <(echo "$listed") | sed "s/.*/ & $version/")
if [ -n "$added" ]; then
        printf 'lib/libdrmq.sym has new symbols. Add these lines to debian/libdrmq0.symbols:\n%s\n' "$added" >&2
        status=1
fi

removed=$(comm -13 <(echo "$exported") <(echo "$listed"))
if [ -n "$removed" ]; then
        printf 'lib/libdrmq.sym lacks these symbols of debian/libdrmq0.symbols. Removing one breaks existing programs:\n%s\n' "$removed" >&2
        status=1
fi

exit "$status"
