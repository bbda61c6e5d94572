#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# How the build finds its libraries, on a system without dpkg and on one whose packages have other names.

load ../lib/drmq
load toolchain

setup() {
        unset MAKEFLAGS MAKELEVEL
        source_dir=$(realpath "$BATS_TEST_DIRNAME/../..")
        cd "$BATS_TEST_TMPDIR"
        mkdir modules
        link_programs bin
        rm bin/{apt-get,dpkg-query}
        ln -s /usr/lib/*/pkgconfig/*.pc /usr/share/pkgconfig/*.pc modules
        elsewhere=(env PATH="$PWD/bin" PKG_CONFIG_LIBDIR="$PWD/modules" make -s -C "$source_dir" B="$PWD/build")
}

@test "without dpkg, make names the missing libraries, and finds them once they are installed" {
        mv modules/{jansson,libedit}.pc .
        run -2 "${elsewhere[@]}" run
        [[ ${lines[0]} == *'are missing: jansson libedit'* ]] # jose needs jansson too
        [ "${#lines[@]}" -eq 3 ]
        run -2 "${elsewhere[@]}" "$PWD/build/flags"
        [[ $output == *'are missing: jansson libedit'* ]]

        mv ./*.pc modules
        "${elsewhere[@]}" "$PWD/build/flags"
        grep -q -- -ljansson build/flags
}

@test "a program or library counts as installed even if dpkg does not know its package" {
        printf '#!/bin/sh\n/usr/bin/dpkg-query "$@" | grep -v -e " pkg-config$" -e " libjansson-dev$"\n' >bin/dpkg-query
        chmod +x bin/dpkg-query
        ln -s /bin/false bin/apt-get
        PATH=$PWD/bin "$source_dir/make/deps.sh" --only-check build
}

@test "the fuzzers are compiled only after clang has been installed" {
        for object in tests/fuzz/driver/plant.o gen/proto/drmq.pb-c.o; do
                run -0 "${elsewhere[@]}" -n F="$PWD/fuzz" "$PWD/fuzz/obj/$object"
                [[ $output == *'make/deps.sh build check more'*'clang-22 '* ]]
        done
}

@test "two goals of a parallel make do not run apt at the same time" {
        # Like apt, this mock fails if another instance is running. The second installation begins during its first call.
        cat >bin/apt-get <<'END'
#!/bin/bash
mkdir busy || exit 100
if mkdir first 2>/dev/null; then
        until [ -e second.status ] || grep -q -- "-> FLOCK .*:$inode " /proc/locks; do sleep 0.05; done
fi
[ "$1" != install ] || printf 'installed %s\n' "$@" >>installed
rmdir busy
END
        printf '#!/bin/sh\ncat installed\n' >bin/dpkg-query
        printf '#!/bin/sh\necho 0\n' >id
        mv id bin/id
        chmod +x bin/{apt-get,dpkg-query,id}
        cp "$source_dir/make/deps.sh" .
        install_set() { PATH=$PWD/bin inode=$(stat -c %i deps.sh) timeout 60 ./deps.sh "$1"; }

        install_set manual &
        first=$!
        wait_until test -d first
        status=0
        install_set java || status=$?
        echo "$status" >second.status
        wait "$first"
        [ "$status" = 0 ]
        grep -qx 'installed mandoc' installed
        grep -qx 'installed maven' installed
}
