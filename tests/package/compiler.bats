#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Which compilers the build accepts, and which protections it asks of them.

load ../lib/drmq
load toolchain

source_dir=$(realpath "$BATS_TEST_DIRNAME/../..")

setup() {
        unset MAKEFLAGS MAKELEVEL CFLAGS CPPFLAGS LDFLAGS SANITIZE COVERAGE
        cd "$BATS_TEST_TMPDIR"
        make=(make -s -C "$source_dir" B="$PWD/build")
}

# The build system alone, with folders for a library and a tool.
empty_tree() {
        mkdir -p tree/{drmq-probe,lib}
        cp -r "$source_dir"/{Makefile,make} tree
        install -D -t tree/drmq-gateway/web "$source_dir/drmq-gateway/web/dashboard.mk"
}

@test "with Debian 12's GCC, a goal that compiles stops at once and says how to get a compiler" {
        for goal in all product install run check deb portable fuzz "$PWD/build/bin/drmqd"; do
                run -2 "${make[@]}" -j2 CC='nice /usr/bin/gcc -pipe' DESTDIR="$PWD/build" "$goal"
                [[ $output == 'DRMQ needs GCC 16 or clang 22, but "nice /usr/bin/gcc -pipe" is GCC 12.'*'apt-get install clang-22'* ]]
                [ ! -e build ]
        done
        run -2 "${make[@]}" CC=absent
        [[ $output == *'"absent" is not installed'* ]]
}

@test "the other goals need no compiler" {
        "${make[@]}" CC=absent help uninstall install-monitoring DESTDIR="$PWD/root"
        run -0 "${make[@]}" -n CC=absent clean stop manual clients dashboard format library-reference dist
        [[ $output != *compiler.sh* ]]
}

@test "make finds clang 22 if cc is too old, and then builds no profile" {
        make=(env -u CC PATH=/usr/bin "${make[@]}")
        "${make[@]}" "$PWD/build/flags"
        grep -q '^clang-22 ' build/flags
        run -0 "${make[@]}" -n PGO=yes product
        [[ $output == *'built without a profile'* && $output != *train.sh* ]]
}

@test "calls are fortified at level 3, unless the flags rule that out" {
        while read -r level setting; do
                "${make[@]}" "$setting" "$PWD/build/flags"
                found=$(fortify_level build)
                [ "$found" = "$level" ] || { echo "$setting gives level $found" >&2 && return 1; }
        done <<'END'
3 CFLAGS=
3 CC=clang-22
3 CPPFLAGS=-D_FORTIFY_SOURCE=2
3 CFLAGS=-O0 -Og
2 CFLAGS=-Wp,-D_FORTIFY_SOURCE=2
0 CFLAGS=-O0
0 COVERAGE=1
0 SANITIZE=address
END
}

@test "the default flags harden a program" {
        empty_tree
        cat >tree/drmq-probe/main.c <<'END'
#include <stdio.h>
#include <stdlib.h>
int main(int, char **argv) {
        char line[64], *text = malloc(strtoul(argv[1], nullptr, 10));

        snprintf(text, 32, "%d", atoi(argv[1]));
        return snprintf(line, sizeof(line), "%.32s", text) < 0 || puts(line) < 0;
}
END
        make -s -C tree build/bin/drmq-probe CRASH_LOG= </dev/null
        is_hardened tree/build/bin/drmq-probe
        tree/build/bin/drmq-probe 32
        # Only level 3 knows a size that is computed at run time.
        run -134 tree/build/bin/drmq-probe 8
        [[ $output == *'buffer overflow detected'* ]]
}

@test "both compilers check a marked flexible array, and reject a dropped result of I/O or of a proposal" {
        cat >array.c <<'END'
#include <stdlib.h>
#include "base/macro.h"
struct chunk { size_t size; char data[] _counted_by_(size); };
int main(int, char **argv) {
        struct chunk *c = calloc(1, 64);

        c->size = 8;
        return c->data[atoi(argv[1])];
}
END
        cat >dropped.c <<'END'
#include "base/fs.h"
#include "io/io.h"
#include "raft/raft.h"
void drop(struct io_file *f, struct raft *r) {
        fs_sync_dir(".");
        io_fdatasync(f);
        raft_propose(r, nullptr, nullptr, nullptr);
}
END
        flags=(-std=gnu23 -D_GNU_SOURCE -I"$source_dir/lib")
        for compiler in "${CC:-cc}" clang-22; do
                $compiler "${flags[@]}" -fsanitize=bounds -fsanitize-trap=bounds -o array array.c
                ./array 7
                run ! ./array 8
                run -1 $compiler "${flags[@]}" -Werror -c dropped.c
                [ "$(grep -c 'error: ignoring return value' <<<"$output")" = 3 ]
        done
}

@test "a profile and link-time optimization reach the code in an archive" {
        empty_tree
        echo 'int less(int); int less(int n) { return n - 1; }' >tree/lib/less.c
        echo 'int less(int); int main(int argc, char **) { return less(argc); }' >tree/drmq-probe/main.c
        for stage in make use; do
                make -s -C tree PROFILE=$stage build/profile/bin/drmq-probe CRASH_LOG= </dev/null
                tree/build/profile/bin/drmq-probe
        done
}

@test "a change to an embedded file reaches the gateway, even through ccache" {
        mkdir tree
        cp -r "$source_dir"/{Makefile,make,lib,drmq-gateway} tree
        object=build/obj/drmq-gateway/api/openapi.o
        compile=(env -u CCACHE_DEPEND CCACHE_DIR="$PWD/cache" make -s -C tree CC="ccache ${CC:-cc}" CFLAGS='-O0 -g0' "$object")
        "${compile[@]}" </dev/null
        echo '{ "x-added": true }' >tree/drmq-gateway/openapi/live.json
        touch -r "tree/$object" -d "+1 second" tree/drmq-gateway/openapi/live.json # both can be written in one tick of the clock
        "${compile[@]}" </dev/null
        grep -q x-added "tree/$object"
}
