#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Every #include "…" against lib/layers: a folder includes itself and what its line names, and there are no cycles. Only
# folders whose line names libsystemd include <systemd/…>.
. "$(dirname "$0")/tap.bash"

declare -A may=()
while IFS=: read -r folder rest; do
        case $folder in '' | '#'*) continue ;; esac
        may[$folder]=" $folder $rest "
done <lib/layers

for folder in lib/*/ drmqd/core/ drmqd/core/*/ drmq*/; do
        folder=${folder%/}
        [ ! -d "$folder" ] || [ -n "${may[$folder]:-}" ] || echo "$folder has no line in lib/layers"
done | rule "each folder has a line in lib/layers"

for folder in "${!may[@]}"; do
        for other in ${may[$folder]}; do
                [ "$other" = "$folder" ] || echo "$folder $other"
        done
done | tsort 2>&1 >/dev/null | rule "layers have no cycles"

# Sets $layer to the folder itself if it has a line, or else to its nearest parent that has one.
find_layer() {
        layer=$1
        while [[ -z ${may[$layer]:-} && $layer = */* ]]; do layer=${layer%/*}; done
}

# Records an include between the two sibling folders at which the paths diverge. A folder and its own subfolders may
# include each other.
add_siblings() {
        local from=$1 to=$2

        [[ $from/ != "$to"/* && $to/ != "$from"/* ]] || return 0
        while [[ $to != "${from%/*}"/* ]]; do from=${from%/*}; done
        while [[ ${to%/*} != "${from%/*}" ]]; do to=${to%/*}; done
        siblings+="$from $to"$'\n'
}

siblings=
problems=
files 'lib/*/*.[ch]' 'drmq*/*.[ch]' | xargs grep -HnoP '^\s*#\s*include\s+\K[<"][^>"]*[>"]' | while IFS=: read -r file line include; do
        find_layer "${file%/*}"
        own=$layer
        case $include in
        '"drmq.h"') continue ;;
        '<systemd/'*) layer=libsystemd ;;
        '<drmq'*/*) problems+="$file:$line: $include needs quotes"$'\n' ;;
        '"'*/*)
                used=${include#\"}
                used=${used%/*}
                [ ! -d "lib/$used" ] || used=lib/$used
                find_layer "$used"
                [[ $layer != "$own" || $own = drmq-gateway ]] || add_siblings "${file%/*}" "$used"
                ;;
        '"'*) problems+="$file:$line: $include without its folder"$'\n' ;;
        esac
        [[ ${may[$own]:-} = *" $layer "* ]] || problems+="$file:$line: $own may not include $include"$'\n'
done
rule "each #include is one that lib/layers allows" <<<"$problems"
sort -u <<<"$siblings" | tsort 2>&1 >/dev/null | rule "the subfolders of a layer do not include each other in a cycle"

finish
