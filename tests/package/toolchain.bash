# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# Inspects what the compiler was asked to do, and what it has made.

# is_hardened FILE...: names each protection that a program or library lacks. It also rejects a need for the compiler's own
# libraries, which can be newer than Debian's, and a search path for libraries other than $RPATH.
is_hardened() {
        local file elf property status=0

        for file; do
                elf=$(readelf --wide --file-header --program-headers --dynamic --dyn-syms "$file") || return
                for property in 'Type: +DYN' GNU_RELRO BIND_NOW 'GNU_STACK.* RW ' __stack_chk_fail '__v?snprintf_chk'; do
                        grep -qE "$property" <<<"$elf" || { echo "$file lacks $property" >&2 && status=1; }
                done
                if grep -E 'NEEDED.*lib(atomic|gcc_s|ssp|stdc)|\((RPATH|RUNPATH)\)' <<<"$elf" | grep -vF "[${RPATH-}]" >&2; then
                        echo "$file depends on the machine that built it" >&2
                        status=1
                fi
        done
        return "$status"
}

# fortify_level BUILD: prints the level that glibc's headers use with the flags of a build directory. A warning is an error.
fortify_level() {
        local macros

        macros=$(sh -c "$(sed 's/ -Wl,.*//' "$1/flags") -Werror -E -dM -include features.h -x c /dev/null") || return
        sed -n 's/^#define __USE_FORTIFY_LEVEL //p' <<<"$macros"
}

# link_programs DIRECTORY: makes a directory that can be the whole PATH, with Debian's programs and the compiler under test.
link_programs() {
        mkdir "$1"
        ln -s /usr/bin/* "$1"
        rm -f "$1/cc"
        printf '#!/bin/bash\nPATH=%q exec %s "$@"\n' "$PATH" "${CC:-cc}" | install /dev/stdin "$1/cc"
        CC=$(realpath "$1/cc")
        export CC
}
