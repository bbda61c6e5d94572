#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# The folders that reach the world only through struct io: whatever their objects leave undefined is defined by a folder
# that they may use, less what purity.txt forbids of it, or is a function that purity.txt allows.
. "$(dirname "$0")/tap.bash"

build=${DRMQ_BUILD:?is set by make lint}
list=tests/lint/purity.txt

# Patterns of a section of the list, as one extended expression.
section() {
        sed -n "/^\[$1\]/,/^\[/{/^[a-z_]/p}" "$list" | paste -s -d '|' -
}

allowed=$(section allowed)
forbidden=$(section forbidden)

# A folder that is not listed would not be checked at all.
for folder in drmqd/core/*/; do
        grep -qxF "${folder%/}" "$list" || echo "$folder is not in $list"
done | rule "each folder of drmqd/core is checked for purity and call order"

# The objects of a layer: those of its folder, and of the subfolders that have no line in lib/layers.
objects_of() {
        local sub source

        for source in "$1"/*.c; do
                [ ! -e "$source" ] || echo "$build/obj/${source%.c}.o"
        done
        [ "$1" != lib/proto ] || echo "$build/obj/gen/proto/drmq.pb-c.o"
        for sub in "$1"/*/; do
                [ ! -d "$sub" ] || grep -q "^${sub%/}:" lib/layers || objects_of "${sub%/}"
        done
}

for folder in $(section folders | tr '|' ' '); do
        mapfile -t objects < <(objects_of "$folder")

        mine=()
        for other in "$folder" $(sed -n "s|^$folder:||p" lib/layers); do
                mapfile -t -O "${#mine[@]}" mine < <(objects_of "$other")
        done
        defined=$(nm --defined-only --extern-only --format=posix "${mine[@]}" | awk 'NF > 1 { print $1 }' | sort -u)

        # Each line is "OBJECT uses SYMBOL".
        used=$(nm -u --print-file-name --format=posix "${objects[@]}" | sed -E "s|^$build/obj/||; s|: (\S+).*| uses \1|")
        {
                grep -E " uses ($forbidden)$" <<<"$used" || true
                awk 'NR == FNR { defined[$1]; next } NF && !($NF in defined)' <(echo "$defined") - <<<"$used" |
                        grep -vE " uses ($allowed)$" || true
        } | rule "$folder reaches the world only through struct io"
done

finish
