#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Builds the working tree in a clean Debian 13, which has only make and apt. It needs root, and honors CFLAGS and PORT_JOBS.

load ../lib/drmq

source_dir=$(realpath "$BATS_TEST_DIRNAME/../..")
root=$BATS_FILE_TMPDIR/root

# The packages are downloaded but not installed, so that the commands need no network and `make run` can have its usual ports.
setup_file() {
        local packages

        [ "$(id -u)" -eq 0 ] || { echo 'make check-ports needs root.' >&2 && return 1; }
        packages=$("$source_dir/make/deps.sh" --list build dashboard | xargs)
        "$source_dir/packaging/bootstrap.sh" --variant=apt --include=make --dpkgopt=force-unsafe-io --skip=cleanup/apt \
                --customize-hook="chroot \"\$1\" apt-get install -qq --download-only --no-install-recommends clang-22 $packages" trixie "$root"
        echo 'Acquire::Retries "0";' >"$root/etc/apt/apt.conf.d/99z-offline"
        mkdir "$root/src"
        "$source_dir/make/sources.sh" | tar -C "$source_dir" --null -T - -c | tar -C "$root/src" -x
}

# inside SCRIPT: every process ends with the script.
inside() {
        unshare --net --pid --fork --kill-child --mount sh -c 'ip link set lo up && mount -t proc proc "$1/proc" && exec chroot "$@"' - \
                "$root" env -i -C /src PATH=/usr/sbin:/usr/bin ${CFLAGS:+CFLAGS="$CFLAGS"} \
                DEVELOPER=1 MAKEFLAGS="-j${PORT_JOBS:-$(nproc)}" bash -ec "$1" 3>&-
}

@test "make run stops without a compiler and with Debian's GCC, and its advice works" {
        run -2 inside 'make run'
        [[ $output == *'"cc" is not installed'* ]]
        run -2 inside 'apt-get install -qq --no-install-recommends gcc >/dev/null 2>&1; make run'
        [[ $output == *'"cc" is GCC 14'* ]]
        inside "$(grep -o 'apt-get install [^ ]*' <<<"$output") -qq --no-install-recommends >/dev/null 2>&1"
}

@test "make run names what is missing, and stops, if the user cannot install it" {
        run -2 inside 'setpriv --reuid=65534 --regid=65534 --clear-groups make run'
        [[ $output == *'are missing: '*libsystemd*'As root, run: apt-get install '*libsystemd-dev* ]]
        [ "${#lines[@]}" -eq 3 ]
}

@test "make run installs what is missing, and starts a node and its dashboard" {
        run -0 inside 'make run; . build/run/env; exec 4<>"/dev/tcp/127.0.0.1/${url##*:}"
                printf "GET /dashboard/main.js HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n" >&4; head -n 1 <&4; make stop'
        [[ $output == *'read the same lines back'*'200 OK'*'Stopped the node'* ]]
}

@test "clang builds the product and the simulator without a warning" {
        inside 'make -k all'
        inside 'build/bin/drmq-sim --first 1 --count 1 --quiet'
}
